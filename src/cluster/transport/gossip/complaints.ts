import { labelsBy } from "#base";
import type { Clock, Observer } from "#base";
import * as gossipLimits from "../../gossip/limits.ts";

const REASON = labelsBy("reason");

/** Counts messages that could not be processed, and logs at most one per second. */
export class Complaints {
  readonly #observer: Observer;
  readonly #clock: Clock;
  #loggedAt = -Infinity;
  #unlogged = 0;

  constructor(observer: Observer, clock: Clock) {
    this.#observer = observer;
    this.#clock = clock;
  }

  /** Initializes the drop counter for each of these reasons to 0, so that an alert can detect the first increase. */
  expect(what: readonly string[]): void {
    for (const reason of what) this.#observer.count("gossip_dropped_total", 0, REASON(reason));
  }

  /**
   * `what` becomes a label, so it must come from a fixed list. `detail` appears only in the log.
   */
  add(event: string, what: string, from: string | undefined, detail?: string): void {
    this.#observer.count("gossip_dropped_total", 1, REASON(what));
    const now = this.#clock.monotonic();
    if (now - this.#loggedAt < gossipLimits.gossipComplaintIntervalMs) {
      this.#unlogged += 1;
      return;
    }
    const why = detail === undefined ? {} : { detail };
    const sender = from === undefined ? {} : { from };
    const more = this.#unlogged === 0 ? {} : { more_since_last: this.#unlogged };
    this.#observer.log("warn", event, { reason: what, ...why, ...sender, ...more });
    this.#loggedAt = now;
    this.#unlogged = 0;
  }
}
