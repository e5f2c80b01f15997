/** Transitions between roles (paper figure 4). Each creates fresh state for the new role. */
import { assert, ENTRY_TYPE } from "#base";
import type { Core } from "./core.ts";
import type { ReplicaId } from "./entry.ts";
import { Progress } from "./progress.ts";
import { ReadIndexQueue } from "./read-index.ts";
import { campaignOf, type LeaderState } from "./role.ts";

/** The vote is cleared only when the term increases. */
function enterTerm(core: Core, term: number): void {
  assert(term >= core.term, "the term never decreases");
  if (term > core.term) {
    core.term = term;
    core.vote = 0;
  }
  core.leader = 0;
  core.resetElectionTimer();
}

export function becomeFollower(core: Core, term: number, leader: ReplicaId): void {
  enterTerm(core, term);
  core.leader = leader;
  core.role = { name: "follower" };
  core.emit({ kind: "becameFollower", term: core.term, leader });
}

/** Makes this replica a pre-candidate. Unlike a candidate, it does not increment its term or change its vote. */
export function becomePreCandidate(core: Core): void {
  assert(core.role.name !== "leader", "a leader does not campaign");
  core.leader = 0;
  core.role = { name: "preCandidate", votes: new Map(), campaign: campaignOf(core.role) };
  core.emit({ kind: "becamePreCandidate", term: core.term });
}

export function becomeCandidate(core: Core): void {
  assert(core.role.name !== "leader", "a leader does not campaign");
  enterTerm(core, core.term + 1);
  core.vote = core.id;
  core.role = { name: "candidate", votes: new Map(), askedTicks: 0 };
  core.emit({ kind: "becameCandidate", term: core.term });
}

/**
 * Makes this replica the leader and appends a no-op entry. A leader cannot commit entries from earlier terms just by
 * counting their replicas. Committing the no-op commits those entries too (paper 5.4.2, 8).
 */
export function becomeLeader(core: Core): LeaderState {
  assert(core.role.name === "candidate", "only a candidate becomes leader");
  enterTerm(core, core.term);
  core.leader = core.id;
  const { lastIndex } = core.log;
  const role: LeaderState = {
    name: "leader",
    progress: new Map(
      core.membership.all.map((id) => [id, new Progress(lastIndex + 1, core.settings)]),
    ),
    heartbeatElapsedTicks: 0,
    transferTarget: 0,
    // Any existing entry could be an unapplied configuration change. Instead of searching the log for one, reject new
    // changes until all existing entries are applied.
    pendingConfigurationIndex: lastIndex,
    uncommittedBytes: 0,
    reads: new ReadIndexQueue(),
    commits: {
      timedIndex: lastIndex + 1,
      timedTicks: 0,
      measuredIndex: 0,
      stalledTicks: 0,
      storingTicks: 0,
      hungTicks: new Map(),
    },
  };
  const own = role.progress.get(core.id);
  if (own !== undefined) {
    own.match = lastIndex;
    own.becomeReplicate();
    own.recentActive = true;
  }
  core.role = role;
  appendNoop(core);
  core.emit({ kind: "becameLeader", term: core.term });
  return role;
}

/** Appends a no-op entry of the current term and returns its index. */
export function appendNoop(core: Core): number {
  return core.appendOwn([core.withoutRecords(ENTRY_TYPE.noop)]);
}
