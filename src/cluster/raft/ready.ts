import type { Entry, ReplicaId } from "./entry.ts";
import type { HardState, Snapshot } from "./log/storage.ts";
import type { Message, StorageResponse } from "./message.ts";

export type RoleName = "follower" | "preCandidate" | "candidate" | "leader";

/** The replica's role and current leader. This state is informational, and the driver need not persist it. */
export interface SoftState {
  /** 0 if no leader is known. */
  readonly leader: ReplicaId;
  readonly role: RoleName;
}

/** The read `readId` may be served when the log is applied up to `index`. */
export interface ReadState {
  readonly readId: number;
  readonly index: number;
}

/** A storage task: make everything durable, in the order of the tasks, then deliver `responses`. */
export interface StorageAppend {
  /** Undefined if unchanged. */
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | undefined;
  readonly responses: readonly StorageResponse[];
}

/** A task for the driver: apply the committed entries in order, then deliver `responses`. */
export interface StorageApply {
  readonly entries: readonly Entry[];
  readonly responses: readonly StorageResponse[];
}

/**
 * The driver's next batch of work. With synchronous storage, in this order: make `hardState`, then
 * `snapshot` or `entries` durable (with fsync if `mustSync`); send `messages`; apply
 * `committedEntries`; call `advance()`.
 *
 * With asynchronous storage: send `messages` immediately, and pass `storageAppend` and `storageApply`
 * to their workers. The other fields repeat the same work for inspection. `advance()` is not
 * called.
 */
export interface Ready {
  /** `softState` and `hardState` are each undefined if they have not changed since the previous `Ready`. */
  readonly softState: SoftState | undefined;
  readonly hardState: HardState | undefined;
  readonly readStates: readonly ReadState[];
  /** Entries to append. First truncate the stored log from the index of the first entry. */
  readonly entries: readonly Entry[];
  /** A snapshot to install first; the log then starts after it. */
  readonly snapshot: Snapshot | undefined;
  /** The entries to apply. Each is returned only once, unless the replica restarts. */
  readonly committedEntries: readonly Entry[];
  /** The messages to send. In synchronous mode, first make `hardState`, `entries` and `snapshot` durable. */
  readonly messages: readonly Message[];
  /** Whether `hardState` and `entries` need an fsync. A newer commit index alone does not. */
  readonly mustSync: boolean;
  readonly storageAppend: StorageAppend | undefined;
  readonly storageApply: StorageApply | undefined;
}
