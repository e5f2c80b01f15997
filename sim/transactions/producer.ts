import { below, chance, type Random, type TopicPartition } from "../../src/base/index.ts";
import { TARGETS } from "./readers.ts";
import { NO_ANSWER, type Session } from "./session.ts";
import type { Stage } from "./stage.ts";

/** No leader, no time, the coordinator loads, too many transactions, the disk, a pending offset. */
const RETRIABLE: readonly number[] = [NO_ANSWER, 5, 6, 7, 14, 15, 16, 51, 56, 88];
const FENCED: readonly number[] = [47, 90];
/** An unknown topic, a wrong sequence, state or producer id. */
const ABORTABLE: readonly number[] = [3, 45, 48, 49];
/** In place of an error code: the producer has ended. */
const GONE = -3;
const BACKOFF_MS = 60;
const PAUSE_MS_MAX = 500;
const INPUTS_MAX = 4;
const PADDING_BYTES_MAX = 150;

/**
 * One process of a worker. It copies its inputs, which are the numbers from 0, to the output, and commits
 * the offset of the next one in the same transaction.
 */
export class Producer {
  /** It sends no further request. */
  isGone = false;
  attempts = 0;
  commits = 0;
  readonly #stage: Stage;
  readonly #session: Session;
  readonly #random: Random;

  constructor(stage: Stage, session: Session, random: Random) {
    this.#stage = stage;
    this.#session = session;
    this.#random = random;
  }

  /** Resolves when the producer is gone or fenced. */
  async run(): Promise<void> {
    const session = this.#session;
    while ((await this.#repeat(() => session.init())) === 0) await this.#work();
    if (!this.isGone) this.#stage.count("fenced");
    this.isGone = true;
    session.close();
  }

  /** Resolves when the producer needs another epoch. */
  async #work(): Promise<void> {
    const session = this.#session;
    const random = this.#random;
    let count = 1;
    while ((await this.#repeat(() => session.fetchOffset())) === 0) {
      let next = session.fetched;
      let outcome: Awaited<ReturnType<Producer["transact"]>>;
      while ((outcome = await this.transact(next, next + count)) === "committed") {
        next += count;
        count = 1 + below(random, INPUTS_MAX);
        if (chance(random, 0.7)) await this.#stage.sleep(below(random, PAUSE_MS_MAX));
      }
      if (outcome === "failed") return;
      await this.#stage.sleep(BACKOFF_MS);
      // Mostly, the same records are sent again.
      if (chance(random, 0.3)) count = 1 + below(random, INPUTS_MAX);
    }
  }

  /** One transaction with the inputs from `from` to before `to`. */
  async transact(from: number, to: number): Promise<"committed" | "aborted" | "failed"> {
    const session = this.#session;
    const { worker, dialect } = session;
    this.attempts += 1;
    session.sent = [];
    const code = await this.#send(from, to);
    if (FENCED.includes(code) || code === GONE) return "failed";
    if (code === 0 && !chance(this.#random, this.#stage.mixture.abortShare)) {
      const isRepeated = dialect !== "kafkajs";
      const ended = await this.#step(() => session.end(true), isRepeated ? Infinity : 1);
      if (ended === 0) {
        this.commits += 1;
        this.#stage.ledger.acknowledged({ worker, next: to }, session.sent);
        return "committed";
      }
      if (isRepeated) return "failed";
    }
    if ((await this.#step(() => session.end(false))) !== 0) return "failed";
    // The sequence of a batch without an answer is unknown. kafkajs notices that at its next batch.
    const isUsable = dialect === "kafkajs" ? code !== 45 : code === 0 || dialect === "version2";
    return isUsable ? "aborted" : "failed";
  }

  /** Everything before the end. Resolves with the first error. */
  async #send(from: number, to: number): Promise<number> {
    const session = this.#session;
    const mustAdd = session.dialect !== "version2";
    const tries = 1 + below(this.#random, session.dialect === "kafkajs" ? 2 : 6);
    const steps = batchesOf(session.worker, from, to).flatMap(({ target, values }) => [
      ...(mustAdd ? [() => session.addPartition(target)] : []),
      () => session.produce(target, values),
    ]);
    if (mustAdd) steps.push(() => session.addOffsets());
    steps.push(() => session.commitOffset(to));
    for (const step of steps) {
      const code = await this.#step(step, tries);
      if (code !== 0) return code;
    }
    return 0;
  }

  async #step(request: () => Promise<number>, tries = Infinity): Promise<number> {
    const { stallShare, timeoutMs } = this.#stage.mixture;
    if (chance(this.#random, stallShare)) {
      await this.#stage.sleep(timeoutMs / 2 + below(this.#random, timeoutMs));
    }
    return this.#repeat(request, tries);
  }

  async #repeat(request: () => Promise<number>, tries = Infinity): Promise<number> {
    for (let left = tries; !this.isGone; left--) {
      const code = await request();
      if (!RETRIABLE.includes(code)) {
        if (code === 0 || FENCED.includes(code) || ABORTABLE.includes(code)) return code;
        this.#stage.report("K7", `worker ${this.#session.worker} gets the error ${code}`);
      }
      if (left <= 1) return code;
      await this.#stage.sleep(BACKOFF_MS);
    }
    return GONE;
  }
}

/** The outputs depend only on the inputs. Each input has one in `output`, and every third one in `brief`. */
export function batchesOf(
  worker: number,
  from: number,
  to: number,
): { readonly target: TopicPartition; readonly values: string[] }[] {
  const inputs = Array.from({ length: to - from }, (_, i) => from + i);
  const batches = TARGETS.map((target, at) => {
    const values = inputs
      .filter((input) => (at < 2 ? input % 2 === at : input % 3 === 0))
      .map((input) => `${worker}:${input}`.padEnd((input * 37) % PADDING_BYTES_MAX));
    return { target, values };
  });
  return batches.filter(({ values }) => values.length > 0);
}
