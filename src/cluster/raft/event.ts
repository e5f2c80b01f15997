import type { Configuration } from "#base";
import type { ReplicaId } from "./entry.ts";

/** Why a message or call was rejected. None of these reasons indicates a bug in this replica. */
export type RejectionReason =
  /**
   * A field has the wrong type or range, the kind is unknown, or the message is for another
   * replica.
   */
  | "malformed"
  /** A response from a replica outside the configuration. */
  | "unknownPeer"
  /** The term is implausibly far ahead of the local one. */
  | "termTooFar"
  /** The entries are not consecutive, or do not follow `previousIndex`. */
  | "brokenChain"
  /** The commit index is beyond the local log: acknowledged entries were lost. */
  | "commitBeyondLog"
  /** The leader's log contradicts an entry that this replica has committed. */
  | "diverged"
  /** A configuration without voters, or with one replica in two roles. */
  | "badConfiguration"
  | "noLeader"
  | "notLeader"
  | "notMember"
  | "transferring"
  | "uncommittedLimit"
  | "forwardingDisabled"
  | "readsLimit"
  /** `forgetLeader` was called although lease-based reads are enabled, which would make those reads unsafe. */
  | "leaseBasedReads"
  /** An earlier configuration change is not applied yet. */
  | "unappliedChange"
  | "alreadyJoint"
  | "notJoint";

/** State changes for logs, metrics and tests, emitted in order. */
export type RaftEvent =
  | { readonly kind: "becameFollower"; readonly term: number; readonly leader: ReplicaId }
  | { readonly kind: "becamePreCandidate"; readonly term: number }
  | { readonly kind: "becameCandidate"; readonly term: number }
  | { readonly kind: "becameLeader"; readonly term: number }
  | { readonly kind: "cannotCampaign"; readonly reason: "unpromotable" | "unappliedChange" }
  | { readonly kind: "switchedConfiguration"; readonly configuration: Configuration }
  | { readonly kind: "leavingJointConfiguration" }
  | { readonly kind: "leaderForgotten"; readonly term: number }
  | { readonly kind: "quorumLost"; readonly term: number }
  | { readonly kind: "storageStalled"; readonly term: number }
  | { readonly kind: "commitStalled"; readonly term: number }
  | {
      readonly kind: "transferStarted" | "transferAborted" | "timeoutNowSent";
      readonly target: ReplicaId;
    }
  | { readonly kind: "snapshotSent"; readonly to: ReplicaId; readonly index: number }
  | { readonly kind: "snapshotRestored"; readonly index: number; readonly term: number }
  | { readonly kind: "snapshotIgnored"; readonly index: number; readonly term: number }
  | { readonly kind: "logTruncated"; readonly fromIndex: number }
  | { readonly kind: "peerDamaged"; readonly peer: ReplicaId; readonly repairIndex: number }
  | { readonly kind: "peerRepaired"; readonly peer: ReplicaId }
  | { readonly kind: "damageCleared"; readonly term: number }
  | { readonly kind: "staleTerm"; readonly from: ReplicaId; readonly term: number }
  | {
      readonly kind: "refused";
      /** What was rejected: the `kind` of a message, or the name of the method that was called. */
      readonly what: string;
      readonly from: ReplicaId;
      readonly reason: RejectionReason;
    };

export type RaftObserver = (event: RaftEvent) => void;
