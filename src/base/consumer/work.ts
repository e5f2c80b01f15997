/**
 * Types for the `Work` call, by which a worker reports results and acquires leases. Most are generated from
 * `log.proto`; this file has those whose in-memory form differs.
 *
 * A *group* is a name and a topic, with its progress. A *lane* holds the unfinished records of one key or partition,
 * which must stay in order. A *lease* gives the head of a lane to one worker for a limited time.
 */
import type { ConsumerOrder, WorkRequest } from "../gen/messages.ts";

export const CONSUMER_ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/** Whether the request sets a limit that 0.3.0 servers do not support. */
export function hasWorkLimits({ maxRecords, settings }: WorkRequest): boolean {
  return (maxRecords ?? settings.ratePerSecond ?? settings.groupConcurrency) !== undefined;
}

/** Whether a call asks for leases in a way that needs `CONTROLS_LEVEL`. `order` is that of its group. */
export function leasesWithControls(
  request: WorkRequest,
  order: ConsumerOrder | undefined = request.settings.order,
): boolean {
  const hasRunsOfKeys = request.runRecords > 1 && (order ?? "key") === "key";
  return request.maxLeases > 0 && (hasWorkLimits(request) || hasRunsOfKeys);
}
