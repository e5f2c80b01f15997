import { acceptAppend, acceptHeartbeat, acceptSnapshot } from "./accept.ts";
import { ACCEPTED } from "./core.ts";
import { campaign, poll } from "./election.ts";
import { accepted, preVote, rejectedAs, vote } from "./handlers.ts";
import type { Handlers } from "./handlers.ts";
import { broadcastAppend } from "./replication.ts";
import type { CandidateState, PreCandidateState, RoleState } from "./role.ts";
import { noteResponseTime } from "./timing.ts";
import { becomeFollower, becomeLeader } from "./transitions.ts";

/**
 * Handlers shared by pre-candidates and candidates. Both become followers on hearing from the current term's leader.
 */

const CHALLENGER: Omit<Handlers<RoleState>, "requestVoteResponse" | "requestPreVoteResponse"> = {
  requestVote: vote,
  requestPreVote: preVote,
  appendEntriesResponse: accepted,
  heartbeatResponse: accepted,
  appendEntries: (core, _role, message) => {
    becomeFollower(core, message.term, message.from);
    return acceptAppend(core, message);
  },
  heartbeat: (core, _role, message) => {
    becomeFollower(core, message.term, message.from);
    return acceptHeartbeat(core, message);
  },
  installSnapshot: (core, _role, message) => {
    becomeFollower(core, message.term, message.from);
    return acceptSnapshot(core, message);
  },
  // This replica is already campaigning.
  timeoutNow: accepted,
  propose: rejectedAs("noLeader"),
  readIndex: rejectedAs("noLeader"),
  readIndexResponse: accepted,
  transferLeadership: rejectedAs("noLeader"),
};

/** A candidate has voted for itself and counts the votes of the others (paper 5.2). */

export const CANDIDATE: Handlers<CandidateState> = {
  ...CHALLENGER,
  // A delayed pre-vote is not a vote.
  requestPreVoteResponse: accepted,
  requestVoteResponse: (core, role, message) => {
    if (message.from !== core.id) noteResponseTime(core, role.askedTicks);
    const result = poll(core, role.votes, message.from, !message.rejected);
    if (result === "won") broadcastAppend(core, becomeLeader(core));
    else if (result === "lost") becomeFollower(core, core.term, 0);
    return ACCEPTED;
  },
};

/** A pre-candidate checks whether it could win before it raises the term (thesis 9.6). */

export const PRE_CANDIDATE: Handlers<PreCandidateState> = {
  ...CHALLENGER,
  // This vote belongs to the election that timed out, so the timeout was too short. Become that election's candidate
  // again and count the vote. This is safe, because pre-voting has not changed the term, the vote or the log.
  requestVoteResponse: (core, { campaign: earlier }, message) => {
    if (earlier === undefined || earlier.votes.has(message.from)) return ACCEPTED;
    core.role = earlier;
    return CANDIDATE.requestVoteResponse(core, earlier, message);
  },
  requestPreVoteResponse: (core, role, message) => {
    // A granted pre-vote echoes the requested term, `core.term + 1`. Ignore grants with any other term, because they
    // respond to an earlier request.
    if (!message.rejected && message.term !== core.term + 1) return ACCEPTED;
    const result = poll(core, role.votes, message.from, !message.rejected);
    if (result === "won") campaign(core, "vote");
    else if (result === "lost") becomeFollower(core, core.term, 0);
    return ACCEPTED;
  },
};
