import type { Clock, Fields, LogLevel, Observer } from "#base";
import * as gossipLimits from "../gossip/limits.ts";
import * as limits from "./limits.ts";

/**
 * Rate-limits log lines about members, because any process with the gossip key can report thousands of member failures
 * per second. After an initial burst, one line per second is logged. A normal cluster never reaches this limit, and the
 * metrics still count every event.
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
