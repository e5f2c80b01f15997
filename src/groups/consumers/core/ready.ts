/** Sorts the lanes that can be leased into their group's lists. */
import type { Lane } from "./state.ts";

/** Whether the lane's first record runs again after a failure, an expired lease or a postponement. */
export function isRetry({ failures, expiries, notBeforeMs }: Lane): boolean {
  return failures + expiries + notBeforeMs > 0;
}

export function makeReady(lane: Lane): void {
  const { group } = lane.source;
  if (lane.isSuspect) group.probes.push(lane);
  else (isRetry(lane) ? group.retries : group.ready).push(lane);
}

/** The order in which the lanes' first records are cheapest to read. Dead letters come last. */
export function byPosition(one: Lane, other: Lane): number {
  const rankOf = ({ source }: Lane): number =>
    source === source.group.dead ? source.group.partitions.length : source.partition;
  return rankOf(one) - rankOf(other) || one.from - other.from;
}
