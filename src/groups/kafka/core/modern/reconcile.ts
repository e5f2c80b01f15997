import type { GroupContext } from "../context.ts";
import { EPOCH, isReconciled, type ModernGroup, type ModernMember } from "./group.ts";
import { STORED_PARTITION_BYTES } from "./member-codec.ts";
import type { PartitionKey } from "./partitions.ts";
import { admitsGrowth } from "./storing.ts";

/** The member's state as reported in a heartbeat. */
export interface Report {
  readonly epoch: number;
  /** Undefined if the heartbeat does not list its partitions. */
  readonly owned: ReadonlySet<PartitionKey> | undefined;
}

/**
 * Moves a member towards its target. It first revokes partitions, in its old epoch. When it has confirmed
 * that, it gets the epoch of the group, and each partition of its target that no other member holds.
 */
export function reconcile(
  group: GroupContext,
  modern: ModernGroup,
  member: ModernMember,
  report: Report,
): { readonly hasChanged: boolean; readonly isFull: boolean } {
  if (isReconciled(member, group.generation) || !confirms(report, member)) {
    return { hasChanged: false, isFull: false };
  }
  const isBehind = member.epoch !== group.generation;
  if (isBehind) {
    modern.release(member.revoking);
    member.revokeByMs = Infinity;
    revoke(member);
    if (!confirms(report, member)) return { hasChanged: true, isFull: false };
    modern.release(member.revoking);
    member.previousEpoch = report.epoch === EPOCH.join ? group.generation : report.epoch;
    member.epoch = group.generation;
  }
  const free = [...member.target].filter((key) => !modern.taken.has(key));
  if (!admitsGrowth(group, member, "assignments", free.length * STORED_PARTITION_BYTES)) {
    return { hasChanged: isBehind, isFull: true };
  }
  for (const key of free) {
    modern.taken.add(key);
    member.assigned.set(key, member.epoch);
    member.isAcknowledged = false;
  }
  return { hasChanged: isBehind || free.length > 0, isFull: false };
}

function revoke(member: ModernMember): void {
  for (const [key, epoch] of member.assigned) {
    if (member.target.has(key)) continue;
    member.assigned.delete(key);
    member.revoking.set(key, epoch);
    member.isAcknowledged = false;
  }
}

/** Whether the member has none of the partitions that it must revoke. */
function confirms({ owned }: Report, { revoking }: ModernMember): boolean {
  for (const key of revoking.keys()) if (owned?.has(key) !== false) return false;
  return true;
}
