import type { Consumers } from "../../src/groups/consumers/driver/index.ts";
import type { Item, LeaseChecker } from "./checker.ts";
import { failure } from "./server.ts";
import { type Crew, SLEEP_MS, TOPIC } from "./worker.ts";

type ConsumerTable = NonNullable<Consumers["table"]>;
type ConsumerChange = Parameters<ConsumerTable["change"]>[0];

/** Controls one group, and tells its checker what must and what may follow. A call that fails may have had its effect. */
export class Operator {
  readonly #crew: Crew;
  readonly #checker: LeaseChecker;
  readonly #key: { readonly group: string; readonly topic: string };
  #mayBePaused = false;
  /** A pause and a resume at the same time would have no order. */
  #isSwitching = false;

  constructor(crew: Crew, checker: LeaseChecker) {
    this.#crew = crew;
    this.#checker = checker;
    this.#key = { group: checker.plan.name, topic: TOPIC };
  }

  get #table(): ConsumerTable | undefined {
    return this.#crew.servers.leader?.consumers.table;
  }

  setPaused(paused: boolean): void {
    if (this.#table === undefined || this.#isSwitching || !(paused || this.#mayBePaused)) return;
    this.#isSwitching = this.#mayBePaused = true;
    if (!paused) this.#checker.pausedAtMs = Infinity;
    void this.#change(paused ? "pauses" : "resumes", { paused }, () => {
      this.#mayBePaused = paused;
      if (paused) this.#checker.pausedAtMs = this.#crew.stage.world.nowMs;
    }).then(() => (this.#isSwitching = false));
  }

  /** Nothing else ends the wait of a record that sleeps. */
  retry(): void {
    const { lanes = [], deadTopic = "" } = this.#table?.describe(this.#key, Infinity) ?? {};
    const places = lanes
      .filter(({ waitMs }) => waitMs > SLEEP_MS / 2)
      .map(({ partition, offset, redriven }) => ({
        topic: redriven ? deadTopic : TOPIC,
        partition,
        offset,
      }));
    if (places.length === 0) return;
    const retryAll = this.#crew.stage.chance(0.3);
    const items = places
      .map((place) => this.#checker.asleep(place))
      .slice(0, retryAll ? undefined : 1);
    const starts = items.map((item) => item.starts);
    void this.#change("retries", retryAll ? { retryAll } : { retry: places[0] }, () => {
      for (const [at, item] of items.entries()) item.retriedAtStarts = starts[at];
    });
  }

  redriveAll(): void {
    const checker = this.#checker;
    const table = this.#table;
    if (table === undefined) return;
    const letters = [...checker.letters];
    for (const letter of letters) checker.chosen(letter);
    checker.openRedrives += 1;
    void this.#crew.servers.leader
      ?.unlessCrashed(table.redrive(this.#key))
      .then(() => {
        this.#crew.stage.count("redrives");
        makeDue(letters);
      }, failure)
      .then(() => (checker.openRedrives -= 1));
  }

  /** Also letters that are settled already. */
  choose(): void {
    const { stage } = this.#crew;
    const { letters } = this.#checker;
    if (this.#table === undefined || letters.length === 0) return;
    const choices = letters.map(() => stage.pick("redrive", "discard", "", "", ""));
    const lettersTo = (choice: string): Item[] => letters.filter((_, at) => choices[at] === choice);
    const rangesTo = (choice: string) =>
      choices.flatMap((each, from) => (each === choice ? [{ from, to: from + 1 }] : []));
    const redriven = lettersTo("redrive");
    const discarded = lettersTo("discard");
    for (const letter of redriven) this.#checker.chosen(letter);
    for (const letter of discarded) letter.mayBeDiscarded = true;
    void this.#change(
      "choices",
      { redrive: rangesTo("redrive"), discard: rangesTo("discard") },
      () => {
        makeDue(redriven);
        for (const letter of discarded) letter.isDiscarded ||= !letter.isChosen;
      },
    );
  }

  async #change(
    counted: string,
    change: Partial<ConsumerChange>,
    onAnswer: () => void,
  ): Promise<void> {
    const call = this.#table?.change({ ...this.#key, ...change });
    if (call === undefined) return;
    await this.#crew.servers.leader?.unlessCrashed(call).then(() => {
      this.#crew.stage.count(counted);
      onAnswer();
    }, failure);
  }
}

function makeDue(letters: readonly Item[]): void {
  for (const letter of letters) letter.isDue ||= !letter.mayBeDiscarded;
}
