import { type Clock, systemClock } from "#base";
import { unfakedNow } from "./fake-date.ts";

export interface TestClockOptions {
  /** The time at the start and after a reset. Defaults to the real time. */
  readonly startMs: number | undefined;
  readonly isManual: boolean;
}

/**
 * A clock that a test can move forward. Only the wall-clock time (`now`) jumps. Leases, sessions and elections use
 * monotonic time and timers, so they are unaffected.
 */
export class TestClock implements Clock {
  readonly isManual: boolean;
  readonly #startMs: number;
  readonly #realStartMs = unfakedNow();
  #skippedMs = 0;
  #heldAtMs: number | undefined;

  constructor({ startMs, isManual }: TestClockOptions) {
    this.isManual = isManual;
    this.#startMs = startMs ?? this.#realStartMs;
  }

  now(): number {
    return this.#heldAtMs ?? this.#unskippedMs() + this.#skippedMs;
  }

  monotonic(): number {
    return systemClock.monotonic();
  }

  after(ms: number, callback: () => void): () => void {
    return systemClock.after(ms, callback);
  }

  skippedMs(): number {
    return this.#heldAtMs === undefined ? this.#skippedMs : this.#heldAtMs - this.#unskippedMs();
  }

  /**
   * Freezes `now` at `atMs`, or at the current time if that is later. While the clock is frozen, the speed of handlers
   * cannot affect which records become due.
   */
  holdAt(atMs: number): void {
    this.#heldAtMs = Math.max(atMs, this.now());
  }

  /**
   * Lets the clock run again after `holdAt`. It continues from the frozen time, or from the time that it would have
   * reached without the freeze, whichever is later. A manual clock stays at the frozen time.
   */
  release(): void {
    this.#skippedMs = Math.max(this.#skippedMs, this.skippedMs());
    this.#heldAtMs = undefined;
  }

  #unskippedMs(): number {
    return this.#startMs + (this.isManual ? 0 : unfakedNow() - this.#realStartMs);
  }
}
