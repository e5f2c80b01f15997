import type { Entry, ReplicaId } from "./entry.ts";
import type { Message } from "./message.ts";

/** The routing fields of a message. They are not sent on the wire, because the connection determines them. */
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
   * The first and last requested index. There are two special cases (see `peer-entries.ts`). If both are 0, the request
   * is only a ping. A reversed range (`fromIndex > toIndex`) requests the entries in `[toIndex, fromIndex)`, and
   * signals that the archive has lost them.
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
  /** Set if the responding replica cannot return the entry at `fromIndex` because its log starts at a later index. */
  readonly isDeleted?: true;
}

/** All messages between the replicas of a log. */
export type PeerMessage = RaftEnvelope | FetchEntries | FetchedEntries;
