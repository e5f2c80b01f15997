import { type Clock, systemClock } from "#base";
import { unfakedNow } from "./fake-date.ts";

/**
 * The real time plus what a test has skipped. Only `now` moves: leases, sessions and elections follow the monotonic
 * time and the timers, and so are unaffected.
 */
export class TestClock implements Clock {
  readonly #startOffsetMs: number;
  #skippedMs = 0;
  #heldAtMs: number | undefined;

  constructor(startMs?: number) {
    this.#startOffsetMs = startMs === undefined ? 0 : startMs - unfakedNow();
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

  /** Freezes `now` at this time or a later one, so that what becomes due does not depend on the speed of handlers. */
  holdAt(atMs: number): void {
    this.#heldAtMs = Math.max(atMs, this.now());
  }

  /**
   * Lets the clock run again after `holdAt`. It continues from the frozen time, or from the time that it would have
   * reached without the freeze, whichever is later.
   */
  release(): void {
    this.#skippedMs = Math.max(this.#skippedMs, this.skippedMs());
    this.#heldAtMs = undefined;
  }

  #unskippedMs(): number {
    return unfakedNow() + this.#startOffsetMs;
  }
}
