/**
 * Recovery of a replica that may have lost acknowledged entries or its vote. It copies the log like
 * any other replica, but it does not vote or campaign, and its acknowledgements do not count. This
 * ends when the leader has committed, without this replica, an entry proposed after the damage was
 * reported, and this replica holds that entry.
 *
 * Why this is safe: the majority that holds this entry also holds everything before it, so each
 * entry that was committed with this replica's help has a majority without it. A candidate of a
 * later term that received a forgotten vote cannot win: that majority acknowledged the entry in the
 * leader's term and does not vote for a log without it.
 */
import type { Core } from "./core.ts";
import type { ReplicaId } from "./entry.ts";
import type { AppendEntries, AppendEntriesResponse } from "./message.ts";
import type { Progress } from "./progress.ts";
import type { LeaderState } from "./role.ts";
import { appendNoop } from "./transitions.ts";

/**
 * Leader: resets the progress of `peer` if it reports damage that was not known. Returns true if it
 * did.
 */
export function noteDamage(
  core: Core,
  role: LeaderState,
  peer: ReplicaId,
  progress: Progress,
  damageId: number,
): boolean {
  if (damageId === 0 || damageId === progress.damageId || peer === core.id) return false;
  const repairIndex = appendNoop(core);
  progress.becomeDamaged(damageId, repairIndex);
  if (role.transferTarget === peer) role.transferTarget = 0;
  core.emit({ kind: "peerDamaged", peer, repairIndex });
  return true;
}

/**
 * Leader: counts a damaged follower towards the quorum again, once it acknowledges the repair entry and no longer
 * reports damage.
 */
export function noteCure(core: Core, progress: Progress, message: AppendEntriesResponse): void {
  if (progress.damageId === 0 || message.damageId !== 0 || message.index < progress.repairIndex) {
    return;
  }
  progress.becomeWhole();
  core.emit({ kind: "peerRepaired", peer: message.from });
}

/**
 * Follower: marks the damage as cured if the log matches the leader's up to the repair entry, and that entry
 * is committed.
 */
export function cureBy(core: Core, message: AppendEntries, matched: number): void {
  const { damage } = core;
  if (damage === undefined || message.damageId !== damage.id) return;
  const { repairIndex } = message;
  if (matched < repairIndex || core.log.committed < repairIndex) return;
  damage.cured = true;
  clearDamage(core);
}

/** Follower: the driver has restored the missing entries. */
export function noteRepaired(core: Core): void {
  if (core.damage === undefined) return;
  core.damage.repaired = true;
  clearDamage(core);
}

function clearDamage(core: Core): void {
  if (core.damage?.cured !== true || !core.damage.repaired) return;
  core.damage = undefined;
  core.emit({ kind: "damageCleared", term: core.term });
}
