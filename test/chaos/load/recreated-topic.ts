import type { Violation } from "../../../sim/checkers/index.ts";
import { ProglogError } from "../../../src/base/index.ts";
import type { Client, Topic } from "../../../src/clients/node/index.ts";
import { History, outcomeOf } from "./history.ts";
import type { Target } from "./history.ts";
import type { Begun, Journal, Outcome, WriterKind } from "./journal.ts";

/**
 * The topic between one creation and the next deletion. The times are moments of the journal;
 * `Infinity`: not yet.
 */
interface Generation {
  readonly history: History;
  /** The creation was acknowledged. */
  createdAt: number;
  /** The deletion was requested. */
  deletingAt: number;
  /** The deletion was acknowledged. */
  deletedAt: number;
}

/**
 * A topic that is deleted and created again under the same name. Each generation has its own
 * history, so a record that appears in a later one is a violation.
 *
 * Clients name the topic, and do not know which generation they reach. A result is exact only if
 * there was one possible generation during the whole call; otherwise it counts as unknown.
 */
export class RecreatedTopic implements Target {
  readonly journal: Journal;
  readonly name: string;
  readonly violations: Violation[] = [];
  readonly #generations: Generation[] = [];
  /** Appends with an unknown outcome, which can still reach a later generation. */
  readonly #open: Begun[] = [];

  constructor(journal: Journal, name: string) {
    this.journal = journal;
    this.name = name;
  }

  get histories(): readonly History[] {
    return this.#generations.map(({ history }) => history);
  }

  /** How often the topic was certainly created after a deletion. */
  get recreations(): number {
    const created = this.#generations.filter(({ createdAt }) => createdAt < Infinity);
    return Math.max(0, created.length - 1);
  }

  /** The history of the topic if it certainly exists now. */
  get present(): History | undefined {
    const last = this.#generations.at(-1);
    const isThere = last !== undefined && last.createdAt < Infinity && last.deletingAt === Infinity;
    return isThere ? last.history : undefined;
  }

  on(client: Client): Topic {
    return client.topic(this.name);
  }

  /** Call this before the topic is created. */
  creating(): void {
    const history = new History(this.journal, { topic: this.name, partition: 0 });
    for (const begun of this.#open) history.note(begun, "info");
    const never = { createdAt: Infinity, deletingAt: Infinity, deletedAt: Infinity };
    this.#generations.push({ history, ...never });
  }

  created(): void {
    this.#last.createdAt = this.journal.moment();
  }

  /** Call this before the topic is deleted. */
  deleting(): void {
    this.#last.deletingAt = this.journal.moment();
  }

  deleted(): void {
    this.#last.deletedAt = this.journal.moment();
  }

  begin(kind: WriterKind, value: string): Begun {
    return this.journal.begin(kind, value);
  }

  end(begun: Begun, offset: number, term?: number): void {
    this.#end(begun, offset, term);
  }

  failed(begun: Begun, error: unknown): void {
    this.checkError(begun.invokedAt, error);
    this.#end(begun, outcomeOf(error));
  }

  /** The only generation that a call since this moment can have reached. */
  onlyOneSince(invokedAt: number): History | undefined {
    const possible = this.#possibleSince(invokedAt);
    return possible.length === 1 ? possible[0] : undefined;
  }

  mayBeDeleted({ invokedAt }: Pick<Begun, "invokedAt">): boolean {
    return !this.#generations.some(
      ({ createdAt, deletingAt }) => createdAt < invokedAt && deletingAt === Infinity,
    );
  }

  /** Reports errors that need a deletion, if none was requested before the end of the call. */
  checkError(invokedAt: number, error: unknown): void {
    const { code, message } = ProglogError.from(error);
    if (this.mayBeDeleted({ invokedAt })) return;
    if (code === "UNKNOWN_LOG") {
      this.violate("unknown-topic", `the topic exists, but a client got: ${message}`);
    }
    if (code === "DATA_LOSS") this.violate("data-loss", message);
  }

  violate(rule: string, message: string): void {
    this.violations.push({ rule, message });
  }

  #end(begun: Begun, outcome: Outcome, term?: number): void {
    this.journal.end(begun, outcome);
    const possible = this.#possibleSince(begun.invokedAt);
    if (typeof outcome === "number" && possible.length === 0) {
      this.violate(
        "append-without-topic",
        `"${begun.value}" was acknowledged while the topic did not exist`,
      );
    }
    const isClear = possible.length === 1 || outcome === "fail";
    for (const history of possible) history.note(begun, isClear ? outcome : "info", term);
    if (outcome === "info") this.#open.push(begun);
  }

  /** The generations that existed, or may have existed, at some time since this moment. */
  #possibleSince(invokedAt: number): History[] {
    return this.#generations
      .filter(({ deletedAt }) => deletedAt > invokedAt)
      .map(({ history }) => history);
  }

  get #last(): Generation {
    const last = this.#generations.at(-1);
    if (last === undefined) throw new Error(`the topic ${this.name} was never created`);
    return last;
  }
}
