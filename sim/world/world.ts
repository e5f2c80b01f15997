import {
  assert,
  below,
  Deque,
  seededRandom,
  type Clock,
  type Random,
} from "../../src/base/index.ts";
import { EventQueue, isBefore, type Scheduled } from "./event-queue.ts";
import { hashText, Transcript } from "./transcript.ts";

/** The start of simulated time: 2026-01-01, so that timestamps look realistic. */
const EPOCH_MS = 1_767_225_600_000;

/**
 * The time and the randomness of one run, both from one seed. Time stands still during an event and
 * then advances to the next one. Each purpose has its own random stream, so that an additional draw
 * in one place does not change the others.
 */
export class World {
  readonly seed: number;
  /** Whether the logs of this run sort their segments. */
  readonly sorts: boolean;
  readonly transcript: Transcript = new Transcript();
  readonly #queue: EventQueue = new EventQueue();
  /**
   * The remaining events of the current moment, in order. They have their own queue because they
   * are half of all events.
   */
  readonly #now: Deque<Scheduled> = new Deque();
  #nowMs = 0;
  #scheduled = 0;

  constructor(seed: number, sorts = true) {
    this.seed = seed;
    this.sorts = sorts;
  }

  /** Milliseconds since the start of the run. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** The random stream of one purpose; each call restarts it. */
  random(purpose: string): Random {
    return seededRandom((Math.imul(this.seed, 0x9e3779b1) ^ hashText(purpose)) >>> 0);
  }

  /** Runs an action after `ms`; the result cancels it. */
  after(ms: number, action: () => void): () => void {
    assert(ms >= 0, "`ms` must not be negative");
    const event: Scheduled = { at: this.#nowMs + ms, number: ++this.#scheduled, action };
    if (ms === 0) this.#now.push(event);
    else this.#queue.push(event);
    return () => (event.action = undefined);
  }

  /** Repeats an action at random moments, at a mean rate per minute; the result stops it. */
  every(random: Random, perMinute: number, action: () => void): () => void {
    let isOver = perMinute === 0;
    const next = (): void => {
      this.after(exponential(random, 60_000 / perMinute), () => {
        if (isOver) return;
        action();
        next();
      });
    };
    if (!isOver) next();
    return () => (isOver = true);
  }

  note(what: string, a = 0, b = 0, c = 0): void {
    this.transcript.note(this.#nowMs, what, a, b, c);
  }

  /** The clock of a machine whose wall clock has an error of `skewMs`. */
  clock(skewMs = 0): Clock {
    return {
      now: () => Math.floor(EPOCH_MS + this.#nowMs + skewMs),
      monotonic: () => this.#nowMs,
      after: (ms, callback) => this.after(Math.max(0, ms), callback),
    };
  }

  /**
   * Runs the next event if it is due by `untilMs`; otherwise advances time to `untilMs` and returns
   * false.
   */
  step(untilMs: number): boolean {
    for (;;) {
      const next = this.#next();
      if (next === undefined || next.at > untilMs) {
        this.#nowMs = Math.max(this.#nowMs, untilMs);
        return false;
      }
      if (next === this.#now.peek()) this.#now.shift();
      else this.#queue.pop();
      const { action } = next;
      if (action === undefined) continue;
      this.#nowMs = next.at;
      next.action = undefined;
      action();
      return true;
    }
  }

  #next(): Scheduled | undefined {
    const now = this.#now.peek();
    const later = this.#queue.peek();
    if (now === undefined || later === undefined) return now ?? later;
    return isBefore(later, now) ? later : now;
  }
}

/** A sample of the exponential distribution: mostly below its mean, sometimes far above. */
export function exponential(random: Random, mean: number): number {
  return -Math.log(1 - below(random, 1 << 20) / (1 << 20)) * mean;
}
