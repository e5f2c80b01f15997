import type { Clock, Fields, LogLevel, Observer } from "#base";
import * as gossipLimits from "../gossip/limits.ts";
import * as limits from "./limits.ts";

/**
 * Limits log lines about members. A normal cluster never reaches the limit. In a flood, one line a second is logged,
 * because every holder of the gossip key can report thousands of failures a second. The metrics count all of them.
 */
export class LogBudget {
  readonly #observer: Observer;
  readonly #clock: Clock;
  #left = limits.memberLinesMax;
  #filledAt: number;
  #dropped = 0;

  constructor(observer: Observer, clock: Clock) {
    this.#observer = observer;
    this.#clock = clock;
    this.#filledAt = clock.monotonic();
  }

  log(level: LogLevel, event: string, fields: Fields): void {
    this.#fill();
    if (this.#left < 1) {
      this.#dropped += 1;
      return;
    }
    this.#left -= 1;
    const more = this.#dropped === 0 ? {} : { more_since_last: this.#dropped };
    this.#observer.log(level, event, { ...fields, ...more });
    this.#dropped = 0;
  }

  #fill(): void {
    const now = this.#clock.monotonic();
    const more = (now - this.#filledAt) / gossipLimits.gossipComplaintIntervalMs;
    this.#left = Math.min(limits.memberLinesMax, this.#left + more);
    this.#filledAt = now;
  }
}
