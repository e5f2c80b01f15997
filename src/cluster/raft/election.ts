/** Campaigns and votes (paper 5.2, 5.4.1; thesis 3.10, 4.2.3, 9.6). */
import { ENTRY_TYPE } from "#base";
import { ACCEPTED, type Core } from "./core.ts";
import type { ReplicaId } from "./entry.ts";
import { jointVote, type VoteResult } from "./members/quorum.ts";
import type { RequestPreVote, RequestVote } from "./message.ts";
import type { StepResult } from "./result.ts";
import type { Votes } from "./role.ts";
import { isStoringVote } from "./timing.ts";
import { becomeCandidate, becomePreCandidate } from "./transitions.ts";

export type CampaignKind = "preVote" | "vote" | "transfer";

/**
 * Campaigns, unless this replica leads, is not promotable, or has an unapplied configuration
 * change.
 */
export function maybeCampaign(core: Core, kind: CampaignKind): void {
  if (core.role.name === "leader") return;
  if (!core.promotable) {
    core.emit({ kind: "cannotCampaign", reason: "unpromotable" });
  } else if (hasUnappliedChange(core)) {
    core.emit({ kind: "cannotCampaign", reason: "unappliedChange" });
  } else {
    campaign(core, kind);
  }
}

/**
 * Whether a configuration change is committed but not yet applied. The replica must not campaign in that state, because
 * it would count votes against an outdated configuration. Also returns true if the entries cannot be checked because
 * they are not in memory.
 */
function hasUnappliedChange(core: Core): boolean {
  const { log } = core;
  for (let low = log.applied + 1; low <= log.committed;) {
    const page = log.slice(low, log.committed + 1, core.settings.committedBytesMax);
    if (typeof page === "string" || page.length === 0) return true;
    const waits = page.some(
      ({ type, index }) => type === ENTRY_TYPE.configuration && index > core.configurationIndex,
    );
    if (waits) return true;
    low += page.length;
  }
  return false;
}

/**
 * A candidate requests votes only after its log, term and own vote are durable. Otherwise a crash
 * could return it to the previous term; it would campaign in the same term again, and delayed votes
 * could elect it wrongly or twice.
 */
export function campaign(core: Core, kind: CampaignKind): void {
  if (kind === "preVote") becomePreCandidate(core);
  else becomeCandidate(core);
  const asked = core.membership.voters;
  const { index: lastIndex, term: lastTerm } = core.log.last();
  const { id: from, term } = core;
  for (const to of asked) {
    if (kind === "preVote") {
      const next = term + 1;
      if (to !== from) {
        core.send({ kind: "requestPreVote", from, to, term: next, lastIndex, lastTerm });
      } else {
        core.sendAfterAppend(voteResponse("requestPreVoteResponse", from, to, next, false));
      }
    } else if (to !== from) {
      const transfer = kind === "transfer";
      const last = { lastIndex, lastTerm };
      core.sendAfterAppend({ kind: "requestVote", from, to, term, ...last, transfer });
    } else {
      // The candidate's own vote counts only when it is durable.
      core.sendAfterAppend(voteResponse("requestVoteResponse", from, to, term, false));
    }
  }
}

function voteResponse<K extends "requestVoteResponse" | "requestPreVoteResponse">(
  kind: K,
  from: ReplicaId,
  to: ReplicaId,
  term: number,
  rejected: boolean,
): { kind: K; from: ReplicaId; to: ReplicaId; term: number; rejected: boolean } {
  return { kind, from, to, term, rejected };
}

/** The response carries the current term, so that an outdated candidate can adopt it. */
export function rejectVote(core: Core, message: RequestVote | RequestPreVote): void {
  const kind = `${message.kind}Response` as const;
  core.sendAfterAppend(voteResponse(kind, core.id, message.from, core.term, true));
}

/**
 * Grants or rejects a vote. Even a learner votes, because the candidate may have a newer configuration in which that
 * learner has been promoted (thesis 4.2.2).
 */
export function handleVoteRequest(core: Core, message: RequestVote): StepResult {
  const free = core.vote === message.from || (core.vote === 0 && core.leader === 0);
  if (free && isElectable(core, message)) {
    core.sendAfterAppend(
      voteResponse("requestVoteResponse", core.id, message.from, message.term, false),
    );
    core.electionElapsedTicks = 0;
    core.vote = message.from;
  } else {
    rejectVote(core, message);
  }
  return ACCEPTED;
}

/**
 * Grants or rejects a pre-vote. A positive response carries the term in which the sender plans to campaign. Unlike a
 * real vote, a pre-vote is not recorded and does not reset the election timer (thesis 9.6).
 */
export function handlePreVoteRequest(core: Core, message: RequestPreVote): StepResult {
  const free =
    message.term > core.term ||
    core.vote === message.from ||
    (core.vote === 0 && core.leader === 0);
  if (free && isElectable(core, message)) {
    const grant = voteResponse(
      "requestPreVoteResponse",
      core.id,
      message.from,
      message.term,
      false,
    );
    core.sendAfterAppend(grant);
  } else {
    rejectVote(core, message);
  }
  return ACCEPTED;
}

function isElectable(core: Core, message: RequestVote | RequestPreVote): boolean {
  if (core.damage !== undefined) return false;
  // A diverged replica does not vote. Its log conflicts with a leader's, so comparing against that log cannot show
  // whether the candidate has all committed entries.
  if (core.divergedIndex > 0) return false;
  return core.log.isUpToDate({ index: message.lastIndex, term: message.lastTerm });
}

/**
 * Whether to ignore a vote or pre-vote request. A replica ignores these if it has recently heard from its leader, so
 * that a removed or partitioned replica cannot disrupt the cluster (thesis 4.2.3). Requests caused by a leadership
 * transfer are exempt. A replica also ignores pre-vote requests while it is writing its vote to disk (see `timing.ts`).
 */
export function isLeaseHeld(core: Core, message: RequestVote | RequestPreVote): boolean {
  if (message.kind === "requestVote" && message.transfer) return false;
  if (message.kind === "requestPreVote" && isStoringVote(core)) return true;
  if (!core.settings.checkQuorum || core.leader === 0) return false;
  // A leader always ignores the request. The check below would be wrong here: on a leader, `electionElapsedTicks`
  // counts up to the next quorum check, which the adaptive timeout can delay beyond `electionTimeoutTicks`.
  if (core.role.name === "leader") return true;
  return core.electionElapsedTicks < core.settings.electionTimeoutTicks;
}

/** Records a voter's response, and returns the election's result so far. A voter's later responses are ignored. */
export function poll(core: Core, votes: Votes, from: ReplicaId, granted: boolean): VoteResult {
  if (!votes.has(from)) votes.set(from, granted);
  const { incoming, outgoing } = core.membership;
  return jointVote(incoming, outgoing, (id) => votes.get(id));
}
