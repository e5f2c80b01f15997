import * as limits from "./limits.ts";

/** The maximum of a clock. Larger numbers would not be exact. */
const TIME_LAST = 2 ** 52;

/** A Lamport clock. It orders statements about members without wall clocks. */
export class LamportClock {
  /** The time of the next local event. */
  time: number;

  constructor(time = 1) {
    this.time = time;
  }

  /** Returns the current time and increments it. */
  increment(): number {
    return this.time++;
  }

  /** Advances the clock past `time`, which another member has used. */
  witness(time: number): void {
    if (time >= this.time) this.time = time + 1;
  }

  /**
   * Whether a received time is acceptable. A forged time far in the future could exhaust the clock's range. Times are
   * therefore accepted up to a bound that no normal cluster reaches, and beyond it only if they are slightly ahead of
   * the local clock. A higher time is rejected, but advances the local clock to the bound, so that a restarted member
   * catches up after a few messages even if all other clocks were driven past the bound.
   */
  admits(time: number): boolean {
    if (!Number.isSafeInteger(time) || time < 0) return false;
    const bound = Math.max(limits.gossipTimeMax, this.time + limits.gossipTimeStepMax);
    if (time <= bound) return true;
    this.time = Math.min(bound, TIME_LAST);
    return false;
  }
}
