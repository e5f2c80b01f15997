/** Dispatches a message: first by term, then by role (paper 5.1, figure 2). */
import { CANDIDATE } from "./candidate.ts";
import { ACCEPTED, type Core } from "./core.ts";
import { isLeaseHeld, rejectVote } from "./election.ts";
import { FOLLOWER } from "./follower.ts";
import type { Handlers } from "./handlers.ts";
import { LEADER } from "./leader.ts";
import type { Message } from "./message.ts";
import { PRE_CANDIDATE } from "./candidate.ts";
import type { StepResult } from "./result.ts";
import type { RoleState } from "./role.ts";
import { becomeFollower } from "./transitions.ts";

const ROLES: {
  readonly [R in RoleState["name"]]: Handlers<Extract<RoleState, { name: R }>>;
} = {
  follower: FOLLOWER,
  preCandidate: PRE_CANDIDATE,
  candidate: CANDIDATE,
  leader: LEADER,
};

type Handler = (core: Core, role: RoleState, message: Message) => StepResult;

export function stepMessage(core: Core, message: Message): StepResult {
  // A forwarded request has term 0, and bypasses both term checks.
  if (message.term > core.term) {
    if (!acceptNewerTerm(core, message)) return ACCEPTED;
  } else if (message.term > 0 && message.term < core.term) {
    handleOlderTerm(core, message);
    return ACCEPTED;
  }
  const handle = ROLES[core.role.name][message.kind] as Handler;
  return handle(core, core.role, message);
}

/**
 * Adopts a newer term (paper 5.1), except from pre-votes. Returns false if the message must be
 * ignored.
 */
function acceptNewerTerm(core: Core, message: Message): boolean {
  const { kind, term, from } = message;
  if (kind === "requestVote" || kind === "requestPreVote") {
    if (isLeaseHeld(core, message)) return false;
    // A pre-vote carries a term that the sender only plans to enter, so do not adopt it.
    if (kind === "requestPreVote") return true;
  }
  // A granted pre-vote carries the planned term; a rejected one carries the voter's current term.
  if (kind === "requestPreVoteResponse" && !message.rejected) return true;
  const leads = kind === "appendEntries" || kind === "heartbeat" || kind === "installSnapshot";
  becomeFollower(core, term, leads ? from : 0);
  return true;
}

/**
 * Handles a message from an older term. Most are ignored, but two kinds of sender get a response with the current term,
 * because they would otherwise stay in the old one:
 * - A leader, if pre-vote or check-quorum is on. This replica's vote requests then do not make it adopt the newer term.
 * - A pre-candidate, because pre-votes never raise its term.
 */
function handleOlderTerm(core: Core, message: Message): void {
  const { checkQuorum, preVote } = core.settings;
  core.emit({ kind: "staleTerm", from: message.from, term: message.term });
  if (message.kind === "requestPreVote") {
    rejectVote(core, message);
  } else if (
    (checkQuorum || preVote) &&
    (message.kind === "heartbeat" || message.kind === "appendEntries")
  ) {
    core.acknowledgeAppend(message.from, 0);
  }
}
