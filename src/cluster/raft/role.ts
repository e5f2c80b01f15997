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
  /** This replica's campaign in the current term, which has timed out. */
  readonly campaign: CandidateState | undefined;
}

export interface CandidateState {
  readonly name: "candidate";
  readonly votes: Votes;
  /** Ticks since the requests for votes have left. */
  askedTicks: number;
}

/** A leader's measurement of its commits (`resign.ts`). */
export interface CommitWatch {
  /** The end of the log is timed until it is committed, and then the new end. */
  timedIndex: number;
  timedTicks: number;
  /** The last entry that was timed to its commit. */
  measuredIndex: number;
  /** Ticks for which entries have waited without progress of a voter that the commit needs. */
  stalledTicks: number;
  /** The longest task of the leader's own storage in that time. */
  storingTicks: number;
  /** The members to or from which no large messages arrive, with the ticks for which that report still counts. */
  readonly hungTicks: Map<ReplicaId, number>;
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
  readonly commits: CommitWatch;
}

/** The role of a replica with its state. */
export type RoleState = FollowerState | PreCandidateState | CandidateState | LeaderState;

/** The campaign for which votes may still arrive. */
export function campaignOf(role: RoleState): CandidateState | undefined {
  if (role.name === "candidate") return role;
  return role.name === "preCandidate" ? role.campaign : undefined;
}
