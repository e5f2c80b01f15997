import type { ReplicaId } from "./entry.ts";
import type { RejectionReason } from "./event.ts";

/** The result of a proposal. */
export type ProposeResult =
  /** Appended to the leader's log, not yet durable. Index and term are those of the first entry. */
  | { readonly kind: "appended"; readonly index: number; readonly term: number }
  /** Sent to the leader; no confirmation follows. */
  | { readonly kind: "forwarded"; readonly to: ReplicaId }
  | { readonly kind: "refused"; readonly reason: RejectionReason };

/**
 * The result of `Raft.readIndex`. Once the leader has confirmed a started read, its `readId` appears in
 * `Ready.readStates`. If the leader fails first, the id may never appear.
 */
export type ReadIndexResult =
  | { readonly kind: "started"; readonly readId: number }
  | { readonly kind: "refused"; readonly reason: RejectionReason };

/**
 * Whether a message was accepted. A rejected message changes nothing and is reported to the
 * observer.
 */
export type StepResult =
  { readonly kind: "accepted" } | { readonly kind: "refused"; readonly reason: RejectionReason };
