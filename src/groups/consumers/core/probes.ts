/**
 * A record whose leases keep expiring may be crashing its worker's process. To distinguish it from the records that
 * only shared that process, the process handles it alone, as a *probe*. Other records wait for the probe for at most
 * one lease duration, because a handler can run indefinitely.
 */
import { processOf } from "./leases.ts";
import * as limits from "./limits.ts";
import type { Group } from "./state.ts";
import type { GrantValue } from "./values.ts";

/** Whether a poll gets the usual leases, a probe, or nothing. */
export function roleOf(
  group: Group,
  { worker, leaseMs }: GrantValue,
): "usual" | "probes" | "waits" {
  const { nowMs, holders, draining } = group.context;
  const process = processOf(group, worker);
  const holder = holders.get(process);
  const waitUntil = (atMs: number): "waits" => {
    // The end of a lease wakes only its own group, so check periodically if other groups share the process.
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
    // Replace an overdue drain, because the process being drained may have stopped.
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
