/** The beginning and the end of a lease. */
import { makeReady } from "./lanes.ts";
import { List, unlink } from "./list.ts";
import { requestKey } from "./state.ts";
import type { Grant, Group, Lane, LaneLease } from "./state.ts";
import type { GrantValue } from "./values.ts";

/** The grant of a call, which is created if the call has no leases yet. */
export function grantFor(group: Group, value: GrantValue): Grant {
  const { worker, requestId, leaseMs, isEndless } = value;
  const key = requestId === "" ? undefined : requestKey(value);
  const known = key === undefined ? undefined : group.grants.get(key);
  if (known !== undefined) return known;
  const grant = { worker, requestId, leaseMs, isEndless, lanes: new Set<Lane>() };
  if (key !== undefined) group.grants.set(key, grant);
  return grant;
}

export function beginLease(lane: Lane, lease: LaneLease): void {
  const { group } = lane.source;
  const { grant } = lease;
  unlink(lane);
  lane.lease = lease;
  grant.lanes.add(lane);
  group.leaseCount += 1;
  extendLease(lane, lease);
  if (grant.worker === "") return;
  let holder = group.holders.get(grant.worker);
  if (holder === undefined) {
    holder = { leases: 0, probe: undefined, aloneUntilMs: 0 };
    group.holders.set(grant.worker, holder);
  }
  holder.leases += 1;
  if (!lease.isProbe) return;
  holder.probe = lane;
  holder.aloneUntilMs = group.context.nowMs + grant.leaseMs;
}

/** This is not stored, because the next leader begins the time of each lease again. */
export function extendLease(lane: Lane, { grant }: LaneLease): void {
  const { context } = lane.source.group;
  context.timers.set(lane, context.nowMs + grant.leaseMs);
}

/** Call `place` afterwards. */
export function endLease(lane: Lane): void {
  if (lane.lease === undefined) return;
  const { grant } = lane.lease;
  const { group } = lane.source;
  lane.lease = undefined;
  group.leaseCount -= 1;
  grant.lanes.delete(lane);
  if (grant.lanes.size === 0) group.grants.delete(requestKey(grant));
  const holder = group.holders.get(grant.worker);
  if (holder?.probe === lane) holder.probe = undefined;
  if (holder !== undefined && --holder.leases === 0) group.holders.delete(grant.worker);
  const parked = group.parked.get(lane.key);
  if (parked === undefined) return;
  group.parked.delete(lane.key);
  while (parked.first !== undefined) makeReady(parked.first);
}

/**
 * Sets a lane aside while a dead letter and another record of its key would otherwise be handled at the
 * same time. A dead letter that waits goes first, or busy partitions would never let it begin.
 */
export function parkIfTwinned(lane: Lane): boolean {
  const { key, source } = lane;
  const { group } = source;
  const letter = key < 0 ? undefined : group.dead.lanes.get(key);
  if (letter === undefined) return false;
  const parked = group.parked.get(key) ?? new List<Lane>();
  const mustWait =
    letter === lane
      ? group.partitions.some(({ lanes }) => lanes.get(key)?.lease !== undefined)
      : letter.lease !== undefined || letter.list === parked;
  if (!mustWait) return false;
  group.parked.set(key, parked);
  parked.push(lane);
  return true;
}
