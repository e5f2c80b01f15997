import type { GroupContext } from "../context.ts";
import { EPOCH, isReconciled, type ModernGroup, type ModernMember } from "./group.ts";
import { STORED_PARTITION_BYTES } from "./member-codec.ts";
import type { PartitionKey } from "./partitions.ts";
import { admitsGrowth } from "./storing.ts";

/** The member's state as reported in a heartbeat. */
export interface Report {
  readonly epoch: number;
  /** The partitions that the member says it owns; undefined if the heartbeat omits this field. */
  readonly owned: ReadonlySet<PartitionKey> | undefined;
}

/**
 * Moves a member's assignment towards its target, in two phases. First, the member stays at its old epoch and must give
 * up the partitions that are not in its target. Once a heartbeat confirms that, the member advances to the group epoch,
 * and is assigned each target partition that no other member still owns.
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

/** Whether the heartbeat shows that the client has given up all partitions that it was asked to revoke. */
function confirms({ owned }: Report, { revoking }: ModernMember): boolean {
  for (const key of revoking.keys()) if (owned?.has(key) !== false) return false;
  return true;
}
