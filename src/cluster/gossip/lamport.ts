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
   * Whether a received time is accepted. A forged time far ahead would leave no room for later
   * ones. Therefore times are accepted up to a bound that no regular cluster reaches, and above it
   * only slightly ahead of the local clock. A higher time is refused, but advances the local clock
   * to the bound: if all clocks were driven above the bound, a restarted member catches up after a
   * few messages.
   */
  admits(time: number): boolean {
    if (!Number.isSafeInteger(time) || time < 0) return false;
    const bound = Math.max(limits.gossipTimeMax, this.time + limits.gossipTimeStepMax);
    if (time <= bound) return true;
    this.time = Math.min(bound, TIME_LAST);
    return false;
  }
}
