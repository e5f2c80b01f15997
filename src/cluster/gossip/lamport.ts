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
   * Whether to accept a Lamport time from a peer. A forged time far in the future could exhaust the clock's range, so
   * there is a limit: `gossipTimeMax`, which no normal cluster reaches, or slightly more than the local time if that is
   * higher.
   *
   * Rejecting a time above the limit still advances the local clock to the limit. Otherwise, once the other members'
   * clocks had passed `gossipTimeMax`, a restarted member would reject their messages forever.
   */
  admits(time: number): boolean {
    if (!Number.isSafeInteger(time) || time < 0) return false;
    const bound = Math.max(limits.gossipTimeMax, this.time + limits.gossipTimeStepMax);
    if (time <= bound) return true;
    this.time = Math.min(bound, TIME_LAST);
    return false;
  }
}
