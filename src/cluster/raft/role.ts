import type { ReplicaId } from "./entry.ts";
import type { Progress } from "./progress.ts";
import type { ReadIndexQueue } from "./read-index.ts";

export interface FollowerState {
  readonly name: "follower";
}

/** The answers received, by voter. */
export type Votes = Map<ReplicaId, boolean>;

export interface PreCandidateState {
  readonly name: "preCandidate";
  readonly votes: Votes;
}

export interface CandidateState {
  readonly name: "candidate";
  readonly votes: Votes;
}

export interface LeaderState {
  readonly name: "leader";
  /** For all members, in ascending order of ids, including the leader if it is a member. */
  progress: Map<ReplicaId, Progress>;
  heartbeatElapsedTicks: number;
  /** The target of the leadership transfer; 0 if there is none. */
  transferTarget: ReplicaId;
  /** No configuration change is accepted until this index is applied. */
  pendingConfigurationIndex: number;
  uncommittedBytes: number;
  readonly reads: ReadIndexQueue;
}

/** The role of a replica with its state. */
export type RoleState = FollowerState | PreCandidateState | CandidateState | LeaderState;
