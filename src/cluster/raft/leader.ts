/**
 * A leader replicates, commits, serves reads, and checks that it still has a quorum (paper 5.3,
 * 5.4; thesis 6).
 */
import { ACCEPTED, type Core } from "./core.ts";
import { noteCure, noteDamage } from "./damage.ts";
import type { ReplicaId } from "./entry.ts";
import { accepted, type Handlers, preVote, rejectedAs, vote } from "./handlers.ts";
import type { AppendEntriesResponse, HeartbeatResponse } from "./message.ts";
import type { Progress } from "./progress.ts";
import { proposeAsLeader } from "./proposals.ts";
import { respondToConfirmedReads, requestRead, startEarlyReads } from "./reads.ts";
import {
  broadcastAppend,
  broadcastHeartbeat,
  isQuorumActive,
  maybeCommit,
  sendAppend,
} from "./replication.ts";
import { isCommitStalled, isCutOff, isStorageBehind, watchCommits } from "./resign.ts";
import type { StepResult } from "./result.ts";
import type { LeaderState } from "./role.ts";
import { noteResponseTime, timeoutTicksOf } from "./timing.ts";
import { becomeFollower } from "./transitions.ts";

export const LEADER: Handlers<LeaderState> = {
  requestVote: vote,
  requestPreVote: preVote,
  // Responses to the campaign that this leader has won.
  requestVoteResponse: accepted,
  requestPreVoteResponse: accepted,
  // There is at most one leader per term (election safety), so the sender does not lead this term.
  appendEntries: rejectedAs("notLeader"),
  heartbeat: rejectedAs("notLeader"),
  installSnapshot: rejectedAs("notLeader"),
  timeoutNow: accepted,
  readIndexResponse: accepted,
  appendEntriesResponse: onAppendResponse,
  heartbeatResponse: onHeartbeatResponse,
  propose: (core, role, message) => {
    const result = proposeAsLeader(core, role, message.entries);
    if (result.kind !== "refused") return ACCEPTED;
    return core.reject(message.kind, message.from, result.reason);
  },
  readIndex: (core, role, { readId, from }) => requestRead(core, role, { readId, from }),
  transferLeadership: (core, role, { target }) => startTransfer(core, role, target),
};

function onAppendResponse(
  core: Core,
  role: LeaderState,
  message: AppendEntriesResponse,
): StepResult {
  const { from } = message;
  const progress = role.progress.get(from);
  if (progress === undefined) return ACCEPTED;
  progress.recentActive = true;
  if (noteDamage(core, role, from, progress, message.damageId)) {
    broadcastAppend(core, role);
    return ACCEPTED;
  }
  if (message.rejected) {
    onRejection(core, role, progress, message);
    return ACCEPTED;
  }
  // The follower acknowledges an index that the leader never sent, so the response cannot refer to this log.
  if (message.index > core.log.lastIndex) return core.reject(message.kind, from, "brokenChain");
  noteCure(core, progress, message);
  // Reset the stall timer when a voter that lacks the next entry to commit acknowledges more entries. Otherwise a long
  // catch-up would look like a stalled commit, and the leader would resign.
  const isAwaited = progress.match <= core.log.committed && core.membership.isVoter(from);
  if (isAwaited && message.index > progress.match && from !== core.id) {
    role.commits.stalledTicks = role.commits.storingTicks = 0;
  }
  // In the `probe` state, resume replication even if `match` does not advance: the response confirms that the logs
  // match.
  const fits = progress.match === message.index && progress.state === "probe";
  if (progress.maybeUpdate(message.index) || fits) {
    resumeReplication(core, progress, message.index);
    afterProgress(core, role, from, progress);
  }
  return ACCEPTED;
}

/**
 * Moves the follower's next index back after a rejected append. The response has the index and term of the follower's
 * last entry that may match. Its earlier entries cannot have a term above `hintTerm`, so the leader skips its own
 * entries with such terms. This takes one probe per term instead of one per entry (paper 5.3, last part).
 */
function onRejection(
  core: Core,
  role: LeaderState,
  progress: Progress,
  message: AppendEntriesResponse,
): void {
  const { hintIndex, hintTerm } = message;
  const start = Math.min(hintIndex, core.log.lastIndex);
  const hint = hintTerm > 0 ? core.log.findConflictByTerm(start, hintTerm).index : hintIndex;
  if (!progress.maybeDecrease(message.index, hint)) return;
  if (progress.state === "replicate") progress.becomeProbe();
  sendAppend(core, role, message.from, true);
}

function resumeReplication(core: Core, progress: Progress, index: number): void {
  if (progress.state === "replicate") {
    progress.inflights.freeThrough(index);
  } else if (progress.state === "probe") {
    progress.becomeReplicate();
  } else if (progress.match + 1 >= core.log.firstIndex) {
    // The follower is in the `snapshot` state, but the leader's log has all entries after `match`. So resume appends
    // from there, even if the follower caught up without the snapshot, which may still be in flight.
    progress.becomeProbe();
    progress.becomeReplicate();
  } else if (progress.match >= progress.pendingSnapshot) {
    // The follower has caught up to the snapshot, but the leader has since compacted the entries that follow it. Return
    // to the `probe` state, so that the next attempt to replicate sends a newer snapshot.
    progress.becomeProbe();
  }
}

function afterProgress(core: Core, role: LeaderState, from: ReplicaId, progress: Progress): void {
  if (maybeCommit(core, role)) {
    startEarlyReads(core, role);
    broadcastAppend(core, role);
  } else if (from !== core.id && progress.canBumpCommit(core.log.committed)) {
    sendAppend(core, role, from, true);
  }
  if (from === core.id) return;
  // The acknowledgement may have freed space in the in-flight window, so send more entries.
  while (sendAppend(core, role, from, false));
  if (from === role.transferTarget && progress.match === core.log.lastIndex) {
    sendTimeoutNow(core, from);
  }
}

function onHeartbeatResponse(
  core: Core,
  role: LeaderState,
  message: HeartbeatResponse,
): StepResult {
  const { from } = message;
  const progress = role.progress.get(from);
  if (progress === undefined) return ACCEPTED;
  progress.recentActive = true;
  progress.flowPaused = false;
  if (noteDamage(core, role, from, progress, message.damageId)) {
    broadcastAppend(core, role);
    return ACCEPTED;
  }
  const behind = progress.match < core.log.lastIndex || progress.state === "probe";
  if (behind || progress.damageId > 0) sendAppend(core, role, from, true);
  // A damaged replica may have forgotten that it follows a newer leader, so it cannot confirm
  // reads.
  if (message.readRound > 0 && progress.damageId === 0) {
    role.reads.acknowledge(from, message.readRound);
    respondToConfirmedReads(core, role);
  }
  return ACCEPTED;
}

export function tickLeader(core: Core, role: LeaderState): void {
  role.heartbeatElapsedTicks += 1;
  core.electionElapsedTicks += 1;
  watchCommits(core, role);
  if (isStorageBehind(core, role)) {
    resign(core, "storageStalled", core.storageElapsedTicks);
    return;
  }
  if (core.electionElapsedTicks >= timeoutTicksOf(core)) {
    core.electionElapsedTicks = 0;
    if (isCommitStalled(core, role) || isCutOff(core, role)) {
      resign(core, "commitStalled", core.settings.commitTimeoutTicks);
      return;
    }
    if (core.settings.checkQuorum && !checkQuorum(core, role)) return;
    abortTransfer(core, role);
  }
  if (role.heartbeatElapsedTicks >= core.settings.heartbeatTicks) {
    role.heartbeatElapsedTicks = 0;
    broadcastHeartbeat(core, role);
  }
}

/**
 * Steps down because storage or a commit has stalled. This replica has the longest log, so it could be re-elected. To
 * let the other voters campaign first, it records the stall as a response time, which lengthens its own adaptive
 * election timeout.
 */
function resign(core: Core, kind: "storageStalled" | "commitStalled", waitedTicks: number): void {
  core.emit({ kind, term: core.term });
  noteResponseTime(core, waitedTicks);
  becomeFollower(core, core.term, 0);
}

/** Steps down and returns false if no quorum was active during an election timeout (thesis 6.2). */
function checkQuorum(core: Core, role: LeaderState): boolean {
  if (!isQuorumActive(core, role)) {
    core.emit({ kind: "quorumLost", term: core.term });
    becomeFollower(core, core.term, 0);
    return false;
  }
  for (const [id, progress] of role.progress) if (id !== core.id) progress.recentActive = false;
  return true;
}

/**
 * Starts a leadership transfer. Proposals are rejected until the target leads or an election timeout has passed (thesis
 * 3.10).
 */
export function startTransfer(core: Core, role: LeaderState, target: ReplicaId): StepResult {
  const progress = role.progress.get(target);
  if (progress === undefined || core.membership.isLearner(target)) {
    return core.reject("transferLeadership", target, "notMember");
  }
  if (target === role.transferTarget) return ACCEPTED;
  abortTransfer(core, role);
  if (target === core.id) return ACCEPTED;
  core.electionElapsedTicks = 0;
  role.transferTarget = target;
  core.emit({ kind: "transferStarted", target });
  if (progress.match === core.log.lastIndex) sendTimeoutNow(core, target);
  else sendAppend(core, role, target, true);
  return ACCEPTED;
}

function abortTransfer(core: Core, role: LeaderState): void {
  const target = role.transferTarget;
  if (target === 0) return;
  role.transferTarget = 0;
  core.emit({ kind: "transferAborted", target });
}

function sendTimeoutNow(core: Core, to: ReplicaId): void {
  core.send({ kind: "timeoutNow", from: core.id, to, term: core.term });
  core.emit({ kind: "timeoutNowSent", target: to });
}

export function reportUnreachable(role: LeaderState, peer: ReplicaId): void {
  const progress = role.progress.get(peer);
  if (progress?.state === "replicate") progress.becomeProbe();
}

/** Pauses replication to the follower until it responds to an append or a heartbeat. */
export function reportSnapshot(role: LeaderState, peer: ReplicaId, delivered: boolean): void {
  const progress = role.progress.get(peer);
  if (progress?.state !== "snapshot") return;
  if (!delivered) progress.pendingSnapshot = 0;
  progress.becomeProbe();
  progress.flowPaused = true;
}
