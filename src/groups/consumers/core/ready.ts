/** Sorts the lanes that can be leased into their group's lists. */
import type { Group, Lane } from "./state.ts";
import { NO_ROW } from "./table/rows.ts";
import type { Tenant } from "./tenant.ts";
import { List } from "./list.ts";

/** Whether the lane's first record runs again after a failure, an expired lease or a postponement. */
export function isRetry({ failures, expiries, row, source }: Lane): boolean {
  const state = row === NO_ROW ? undefined : source.group.rows.stateOf(row);
  return failures + expiries > 0 || state === "retrying" || state === "postponed";
}

export function makeReady(lane: Lane): void {
  const { group } = lane.source;
  if (lane.isSuspect) group.probes.push(lane);
  else (isRetry(lane) ? group.retries : group.ready).push(lane);
}

export function park(lane: Lane, key: number | Tenant): void {
  const { parked } = lane.source.group;
  const list = parked.get(key) ?? new List<Lane>();
  parked.set(key, list);
  list.push(lane);
}

/** Unblocks the lanes that were waiting for another job with this key, or for the limits of this tenant. */
export function unpark(group: Group, key: number | Tenant): void {
  const parked = group.parked.size === 0 ? undefined : group.parked.get(key);
  if (parked === undefined) return;
  group.parked.delete(key);
  while (parked.first !== undefined) makeReady(parked.first);
  group.wake();
}

/** The order of the queue. It is also that in which the lanes' first records are cheapest to read. */
export function byPosition(one: Lane, other: Lane): number {
  return (
    one.home.partition - other.home.partition ||
    (one.place ?? one.from) - (other.place ?? other.from) ||
    Number(other.isHeld) - Number(one.isHeld)
  );
}
