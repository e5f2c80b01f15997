/** How a follower handles appends, heartbeats and snapshots from its leader (paper 5.3, 7). */
import { ACCEPTED, type Core } from "./core.ts";
import { cureBy } from "./damage.ts";
import { SortedConfiguration } from "./members/membership.ts";
import { switchConfiguration } from "./members/switch.ts";
import type { AppendEntries, Heartbeat, InstallSnapshot } from "./message.ts";
import type { StepResult } from "./result.ts";

/**
 * Appends the missing entries and truncates only from the first conflict: a delayed or repeated
 * append must not remove entries that followed it. The response acknowledges this append only,
 * because the rest of the local log may differ from the leader's.
 */
export function acceptAppend(core: Core, message: AppendEntries): StepResult {
  const { log } = core;
  const { from, previousIndex, previousTerm, entries } = message;
  core.divergedIndex ||= contradictedIndex(core, message);
  if (core.divergedIndex > 0) return core.reject(message.kind, from, "diverged");
  if (previousIndex < log.committed) {
    cureBy(core, message, log.committed);
    core.acknowledgeAppend(from, log.committed);
    return ACCEPTED;
  }
  if (!log.matches(previousIndex, previousTerm)) {
    rejectAppend(core, message);
    return ACCEPTED;
  }
  const conflict = log.findConflict(entries);
  if (conflict !== undefined) {
    if (conflict.index <= log.lastIndex) {
      core.emit({ kind: "logTruncated", fromIndex: conflict.index });
    }
    log.append(entries.slice(conflict.index - previousIndex - 1));
  }
  const matched = previousIndex + entries.length;
  log.commitTo(Math.min(message.commit, matched));
  cureBy(core, message, matched);
  core.acknowledgeAppend(from, matched);
  return ACCEPTED;
}

/**
 * Returns the index of a locally committed entry that differs in the leader's log, or 0. Raft rules this out (paper
 * 5.4), unless a server's disk was reverted to an earlier state and that server then helped to elect a leader that
 * lacks committed entries.
 *
 * Only the term of the last committed entry is compared, because earlier entries may be compacted. Terms never decrease
 * along a log, so the logs also differ if the leader has a higher term at an earlier index.
 *
 * `previousTerm` is checked only if it equals the leader's current term. An older value may be a guess that the
 * leader's storage made for lost entries (`join-segments.ts`, `Indexes.termRuns`). A mismatch with such a value leads
 * to an ordinary rejection of the append, and the driver compares the entries themselves.
 */
function contradictedIndex({ log, damage }: Core, message: AppendEntries): number {
  const { committed } = log;
  const { previousIndex, previousTerm, entries } = message;
  // Skip the check for a damaged log, which may no longer have the true term of its last committed entry.
  if (previousIndex > committed || damage !== undefined) return 0;
  const ownTerm = log.term(committed);
  if (ownTerm === undefined) return 0;
  if (previousTerm === message.term && previousTerm > ownTerm) return previousIndex;
  const contradicting = entries.find(({ index, term }) =>
    index === committed ? term !== ownTerm : index < committed && term > ownTerm,
  );
  return contradicting?.index ?? 0;
}

/**
 * Rejects an append. The response includes the last index at which the two logs may match, so that the leader can
 * search backwards a term at a time instead of an entry at a time.
 */
function rejectAppend(core: Core, message: AppendEntries): void {
  const start = Math.min(message.previousIndex, core.log.lastIndex);
  const hint = core.log.findConflictByTerm(start, message.previousTerm);
  core.sendAfterAppend({
    kind: "appendEntriesResponse",
    from: core.id,
    to: message.from,
    term: core.term,
    index: message.previousIndex,
    rejected: true,
    hintIndex: hint.index,
    hintTerm: hint.term,
    damageId: core.damageId,
  });
}

/**
 * Advances the commit index and responds to the heartbeat. The leader caps that index at what this replica has
 * acknowledged, so an index beyond the local log means that acknowledged entries were lost.
 *
 * A damaged or diverged replica ignores the commit index. It still responds, so that the leader knows it is alive.
 */
export function acceptHeartbeat(core: Core, message: Heartbeat): StepResult {
  if (core.damage === undefined && core.divergedIndex === 0) {
    if (message.commit > core.log.lastIndex) {
      return core.reject(message.kind, message.from, "commitBeyondLog");
    }
    core.log.commitTo(message.commit);
  }
  core.send({
    kind: "heartbeatResponse",
    from: core.id,
    to: message.from,
    term: core.term,
    readRound: message.readRound,
    damageId: core.damageId,
  });
  return ACCEPTED;
}

/**
 * Installs the snapshot if it is newer than the log and this replica is a member; otherwise responds
 * with the commit index.
 */
export function acceptSnapshot(core: Core, message: InstallSnapshot): StepResult {
  const { index, term } = message.snapshot;
  // A diverged replica may have the only copy of some committed entries, and the snapshot would overwrite them.
  if (core.divergedIndex > 0) return core.reject(message.kind, message.from, "diverged");
  if (restore(core, message)) {
    if (message.snapshot.pieceAfter === undefined) {
      core.emit({ kind: "snapshotRestored", index, term });
    }
    core.acknowledgeAppend(message.from, core.log.lastIndex);
  } else {
    core.emit({ kind: "snapshotIgnored", index, term });
    core.acknowledgeAppend(message.from, core.log.committed);
  }
  return ACCEPTED;
}

function restore(core: Core, { snapshot }: InstallSnapshot): boolean {
  const { log } = core;
  const { index, term, configuration } = snapshot;
  if (index <= log.committed) return false;
  // A snapshot's configuration can be empty: the initial configuration is not in any entry, so a leader that joined
  // later does not have it. Such a snapshot precedes all membership changes, so this replica keeps its configuration.
  const isKnown = configuration.voters.length > 0;
  // If damage has truncated this replica's log, a sparse snapshot can end before a configuration entry that the replica
  // has already applied. Do not switch back to the snapshot's older configuration in that case.
  const isSparse = snapshot.pieceAfter !== undefined;
  const switches = isKnown && !(isSparse && index < core.configurationIndex);
  // Ignore a snapshot whose configuration omits this replica, with two exceptions. First, a replica that is waiting to
  // be added accepts it: a leader that compacts faster than it replicates may send several snapshots from before the
  // addition. Second, a sparse snapshot is accepted, because the leader has no other way to send those entries.
  const mayIgnore = isKnown && !isSparse && core.membership.has(core.id);
  if (mayIgnore && !new SortedConfiguration(configuration).has(core.id)) return false;
  if (log.matches(index, term)) {
    // The log already holds these entries; only the commit index is new.
    log.commitTo(index);
    return false;
  }
  log.restore(snapshot);
  if (switches) switchConfiguration(core, index, configuration, new Set());
  return true;
}
