import type { Clock, GroupCounters } from "#base";
import type { Group, Report } from "#groups/consumers/core";

/** Counts each group's completed records and failed attempts under this leader, so that clients can compute rates. */
export class Counters {
  readonly #clock: Clock;
  /** A weak map, so that the counters of deleted groups are garbage collected. */
  readonly #byGroup = new WeakMap<Group, GroupCounters>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  of(group: Group): GroupCounters {
    let counters = this.#byGroup.get(group);
    if (counters === undefined) {
      counters = { sinceMs: Math.floor(this.#clock.now()), completedRecords: 0, failedAttempts: 0 };
      this.#byGroup.set(group, counters);
    }
    return counters;
  }

  committed(reports: ReadonlyMap<Group, Report>): void {
    for (const [group, { done, failed, expired }] of reports) {
      const { sinceMs, completedRecords, failedAttempts } = this.of(group);
      this.#byGroup.set(group, {
        sinceMs,
        completedRecords: completedRecords + done,
        // Expiries count as failures, because a handler that crashes its worker cannot report one.
        failedAttempts: failedAttempts + failed + expired,
      });
    }
  }
}
