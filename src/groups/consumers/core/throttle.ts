/**
 * Enforces group-wide rate and concurrency limits. Each poll carries the limits, so they are not stored. A new leader
 * derives the current concurrency from the stored leases, and starts with no rate limit credit.
 */
import type { WorkRequest, WorkSettings } from "#base";
import * as limits from "./limits.ts";
import type { Group } from "./state.ts";

export type Throttle = Pick<WorkRequest, "maxLeases" | "maxRecords"> &
  Pick<WorkSettings, "ratePerSecond" | "groupConcurrency">;

/**
 * Returns the number of leases that the concurrency limit allows for this poll. A blocked poll needs no timer, because
 * the group is woken whenever a lease ends.
 */
export function leasesAllowed(group: Group, poll: Throttle): number {
  const { maxLeases, maxRecords, groupConcurrency = Infinity } = poll;
  if (maxRecords === undefined) return Math.min(maxLeases, groupConcurrency - group.leaseCount);
  // In batch mode, one handler processes all leases of a call, so count calls instead of leases.
  return group.grants.size < groupConcurrency ? maxLeases : 0;
}

/**
 * Returns how many records the rate limit allows this poll to receive. If the result is 0, a timer is set to wake the
 * group once records are allowed again.
 */
export function recordsAllowed(group: Group, { maxRecords, ratePerSecond }: Throttle): number {
  if (ratePerSecond === undefined) return maxRecords ?? Infinity;
  const { elapsedMs } = group.context;
  const recordMs = 1_000 / ratePerSecond;
  const sinceMs = creditSinceMs(group, recordMs) - limits.rateRoundingMs;
  const credit = Math.floor((elapsedMs - sinceMs) / recordMs);
  const least = Math.min(maxRecords ?? 1, Math.ceil(limits.rateBatchMs / recordMs));
  if (credit >= least) return Math.min(credit, maxRecords ?? Infinity);
  group.rateAllowsAtMs = Math.max(sinceMs + least * recordMs, elapsedMs + 1);
  group.wakeAt(group.context.endOfWait(group.rateAllowsAtMs - elapsedMs));
  return 0;
}

export function chargeRate(group: Group, { ratePerSecond }: Throttle, records: number): void {
  if (ratePerSecond === undefined || records === 0) return;
  const recordMs = 1_000 / ratePerSecond;
  group.rateUsedUntilMs = creditSinceMs(group, recordMs) + records * recordMs;
}

/** Gives the group the full credit of a new one. */
export function resetRate(group: Group): void {
  group.rateUsedUntilMs = group.rateAllowsAtMs = -Infinity;
}

function creditSinceMs({ rateUsedUntilMs, context }: Group, recordMs: number): number {
  return Math.max(rateUsedUntilMs, context.elapsedMs - limits.rateBurstMs - recordMs);
}
