/**
 * Isolates records that may be crashing workers. When a worker process crashes, all its leases expire, so an expiry
 * does not show which record was the cause. A record whose leases keep expiring is therefore retried alone, which is
 * called a *probe*. The process gets no other records until the probe ends. A handler can run indefinitely, so this
 * restriction is lifted after one lease duration.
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
    // The worker's process may also hold a lease in another group, and the poll may have to wait for that lease to end.
    // This group is not notified when the lease ends, so it must check again periodically.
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
    // A suspect record must run alone in a worker process. Choose a process and stop giving it leases, so that it
    // becomes idle. If a process was already chosen but its deadline passed a full lease duration ago, it may have
    // exited, so choose the polling process instead.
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
