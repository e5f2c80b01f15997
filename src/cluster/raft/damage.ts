/**
 * Recovery of a *damaged* replica, which may have lost acknowledged entries or its vote. It replicates the log as
 * usual, but it does not vote or campaign, and its acknowledgements do not count towards a quorum. After the replica
 * reports the damage, the leader proposes a new entry, the *repair entry*. The restrictions end once that entry is
 * committed without the damaged replica's help, and the replica has stored it.
 *
 * Lost entries are then harmless: the majority that stores the repair entry also stores all earlier entries, including
 * those that were committed with the damaged replica's help.
 *
 * A lost vote is harmless too. If it went to a candidate of a later term, that candidate cannot win: a majority
 * acknowledged the repair entry in the leader's term, and rejects any candidate whose log lacks that entry.
 */
import type { Core } from "./core.ts";
import type { ReplicaId } from "./entry.ts";
import type { AppendEntries, AppendEntriesResponse } from "./message.ts";
import type { Progress } from "./progress.ts";
import type { LeaderState } from "./role.ts";
import { appendNoop } from "./transitions.ts";

/**
 * On the leader: handles a follower's report that its log is damaged. If `damageId` is new, this appends a repair
 * entry, discards the follower's earlier acknowledgements, and returns true.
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
 * On the leader: counts a damaged follower towards the quorum again, once the follower has acknowledged the entry at
 * `repairIndex` and no longer reports damage.
 */
export function noteCure(core: Core, progress: Progress, message: AppendEntriesResponse): void {
  if (progress.damageId === 0 || message.damageId !== 0 || message.index < progress.repairIndex) {
    return;
  }
  progress.becomeWhole();
  core.emit({ kind: "peerRepaired", peer: message.from });
}

/**
 * On a damaged follower: sets `damage.cured` once the entry at `repairIndex` is committed, and the local log matches
 * the leader's up to that entry.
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
