/**
 * Types for the `Work` call, by which a worker reports results and acquires leases. Most are generated from
 * `log.proto`; this file has those whose in-memory form differs.
 *
 * A *group* is identified by its name and topic, and tracks its progress in that topic. A *lane* holds the unfinished
 * records of one key or partition, which must be processed in order. A *lease* assigns a lane's oldest records to one
 * worker for a limited time.
 */
import type { ConsumerOrder, WorkRequest } from "../gen/messages.ts";

export const CONSUMER_ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/** Whether the request sets a limit that 0.3.0 servers do not support. */
export function hasWorkLimits({ maxRecords, settings }: WorkRequest): boolean {
  return (maxRecords ?? settings.ratePerSecond ?? settings.groupConcurrency) !== undefined;
}

/**
 * Whether a `Work` call needs the feature level `CONTROLS_LEVEL`. It does if it requests leases, and either sets one of
 * the limits in `hasWorkLimits`, or asks for several records per lease in a group that is ordered by key. `order` is
 * the group's ordering mode.
 */
export function leasesWithControls(
  request: WorkRequest,
  order: ConsumerOrder | undefined = request.settings.order,
): boolean {
  const hasRunsOfKeys = request.runRecords > 1 && (order ?? "key") === "key";
  return request.maxLeases > 0 && (hasWorkLimits(request) || hasRunsOfKeys);
}
