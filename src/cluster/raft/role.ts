import type { ReplicaId } from "./entry.ts";
import type { Progress } from "./progress.ts";
import type { ReadIndexQueue } from "./read-index.ts";

export interface FollowerState {
  readonly name: "follower";
}

/** For each voter that has responded, whether it granted its vote. */
export type Votes = Map<ReplicaId, boolean>;

export interface PreCandidateState {
  readonly name: "preCandidate";
  readonly votes: Votes;
  /** The candidate state of an election in this term that timed out. It is kept so that late votes still count. */
  readonly campaign: CandidateState | undefined;
}

export interface CandidateState {
  readonly name: "candidate";
  readonly votes: Votes;
  /** Ticks since the vote requests were sent. */
  askedTicks: number;
}

/** The measurements with which a leader tracks its commit latency and detects stalled commits (see `resign.ts`). */
export interface CommitWatch {
  /** The entry whose commit latency is being measured. Once it commits, the log's last entry is measured next. */
  timedIndex: number;
  timedTicks: number;
  /** The last entry whose commit latency has been measured. */
  measuredIndex: number;
  /**
   * How many ticks the leader has had uncommitted entries without a new acknowledgement from any voter that it is
   * waiting for.
   */
  stalledTicks: number;
  /** The longest that the leader has waited for its own storage since `stalledTicks` started counting. */
  storingTicks: number;
  /** The peers passed to `Raft.reportHung`, each mapped to the number of ticks until its report expires. */
  readonly hungTicks: Map<ReplicaId, number>;
}

export interface LeaderState {
  readonly name: "leader";
  /** The replication state of all members, in ascending order of ids, including the leader if it is a member. */
  progress: Map<ReplicaId, Progress>;
  heartbeatElapsedTicks: number;
  /** The target of the leadership transfer; 0 if there is none. */
  transferTarget: ReplicaId;
  /** No configuration change is accepted until this index is applied. */
  pendingConfigurationIndex: number;
  uncommittedBytes: number;
  readonly reads: ReadIndexQueue;
  readonly commits: CommitWatch;
}

/** The role of a replica with its state. */
export type RoleState = FollowerState | PreCandidateState | CandidateState | LeaderState;

/**
 * Returns the state of the election for which this replica still counts votes. For a pre-candidate, that is its
 * previous election, which timed out.
 */
export function campaignOf(role: RoleState): CandidateState | undefined {
  if (role.name === "candidate") return role;
  return role.name === "preCandidate" ? role.campaign : undefined;
}
