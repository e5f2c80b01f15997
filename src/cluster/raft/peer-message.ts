import type { Entry, ReplicaId } from "./entry.ts";
import type { Message } from "./message.ts";

/** The log, sender and receiver of a message. They are not encoded, because the connection implies them. */
export interface Addressed {
  readonly log: string;
  readonly from: ReplicaId;
  readonly to: ReplicaId;
}

/** A Raft message, together with the sender's free disk space. */
export interface RaftEnvelope extends Addressed {
  readonly kind: "raft";
  readonly message: Message;
  /** Free disk space of the sender. The leader rejects appends for which a voter has no space. */
  readonly freeBytes: number;
}

/**
 * Requests entries that the sender has lost. The response contains only committed entries with
 * verified checksums.
 */
export interface FetchEntries extends Addressed {
  readonly kind: "fetchEntries";
  /** The request id, which the response echoes. */
  readonly request: number;
  /**
   * The first and last requested index. If both are 0, the request is a ping. If `fromIndex > toIndex`, it asks for the
   * entries in `[toIndex, fromIndex)`, which the archive has lost. See `peer-entries.ts`.
   */
  readonly fromIndex: number;
  readonly toIndex: number;
}

export interface FetchedEntries extends Addressed {
  readonly kind: "fetchedEntries";
  readonly request: number;
  /**
   * Entries from `fromIndex`, as many as fit into one message; empty if the sender does not have
   * them.
   */
  readonly entries: readonly Entry[];
  /** The sender's log begins after `fromIndex`. Earlier releases neither set nor read this. */
  readonly isDeleted?: true;
}

/** All messages between the replicas of a log. */
export type PeerMessage = RaftEnvelope | FetchEntries | FetchedEntries;
