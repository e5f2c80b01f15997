/**
 * A record whose leases keep expiring may be crashing the worker's process. A crash also expires the leases of all
 * other records in that process, so the suspect record is retried alone, as a *probe*. The process gets no other
 * records during the probe. That pause lasts at most one lease duration, because a handler can run indefinitely.
 */
import { processOf } from "./leases.ts";
import * as limits from "./limits.ts";
import type { Group } from "./state.ts";
import type { GrantValue } from "./values.ts";

/** Decides whether a poll gets normal leases, gets one suspect record to process alone (a probe), or must wait. */
export function roleOf(
  group: Group,
  { worker, leaseMs }: GrantValue,
): "usual" | "probes" | "waits" {
  const { nowMs, holders, draining } = group.context;
  const process = processOf(group, worker);
  const holder = holders.get(process);
  const waitUntil = (atMs: number): "waits" => {
    // The poll may be waiting for a lease that this process holds in another group. When that lease ends, only the
    // other group is woken, so this group must check again periodically.
    const isShared =
      holder === undefined ||
      holder.leases !== group.holders.get(worker) ||
      (draining.get(process) ?? group) !== group;
    group.wakeAt(isShared ? Math.min(atMs, nowMs + limits.sharedProcessCheckMs) : atMs);
    return "waits";
  };
  if (holder?.probe !== undefined && nowMs < holder.aloneUntilMs) {
    return waitUntil(holder.aloneUntilMs);
  }
  if (group.probes.first === undefined) {
    endDrain(group);
  } else if (holder === undefined) {
    return "probes";
  } else if ((holder.probe?.source.group ?? group) === group) {
    // Choose a process to drain: it gets no new leases, so that it can run the probe alone. Replace the previous choice
    // if it is a full lease duration past its deadline, because that process may have exited.
    if (group.drain === undefined || nowMs >= group.drain.untilMs + leaseMs) {
      endDrain(group);
      group.drain = { process, untilMs: nowMs + leaseMs };
    }
    if (group.drain.process === process) {
      if (nowMs >= group.drain.untilMs) return "probes";
      draining.set(process, group);
    }
  }
  const drainedUntilMs = draining.get(process)?.drain?.untilMs ?? nowMs;
  return nowMs < drainedUntilMs ? waitUntil(drainedUntilMs) : "usual";
}

export function endDrain(group: Group): void {
  const { drain, context } = group;
  if (drain !== undefined && context.draining.get(drain.process) === group) {
    context.draining.delete(drain.process);
  }
  group.drain = undefined;
}
