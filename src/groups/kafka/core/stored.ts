/** The replicated state of a group. */

/** An assignment strategy that a member supports, with its subscription as opaque bytes. */
export interface GroupProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

export interface StoredMember {
  readonly id: string;
  /** The name of a static member (KIP-345); null for a dynamic one. */
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** In the member's order of preference. */
  readonly protocols: readonly GroupProtocol[];
  readonly assignment: Uint8Array;
}

/** The result of the last rebalance. */
export interface StoredGroup {
  readonly generation: number;
  /** For example "consumer" or "connect". */
  readonly protocolType: string;
  /** The assignment strategy that the members chose, such as "range"; empty if the group has no members. */
  readonly protocol: string;
  /** The member id of the group leader; empty without members. */
  readonly leader: string;
  /** In the order of joining. */
  readonly members: readonly StoredMember[];
  /** A modern (KIP-848) group's encoded members, keyed by member id, used instead of `members`. See `decodeMember`. */
  readonly modern?: ReadonlyMap<string, Uint8Array>;
}

/** The stored state of a group that has never rebalanced, such as a group that is used only to store offsets. */
export const NEW_GROUP: StoredGroup = {
  generation: 0,
  protocolType: "",
  protocol: "",
  leader: "",
  members: [],
};

/** An empty array that stands in for an absent subscription, assignment or encoded group. */
export const NO_BYTES: Uint8Array = new Uint8Array(0);

export interface GroupPartition {
  readonly topicId: number;
  readonly partition: number;
}

export interface StoredOffset {
  /**
   * The offset of the next record to process. If a client commits a negative value, it is stored for that client, but
   * does not refer to a record.
   */
  readonly offset: number;
  /** −1 if the client did not send it. */
  readonly leaderEpoch: number;
  /** An opaque string from the client. */
  readonly metadata: string;
  /** When it was committed, in ms since 1970. */
  readonly committedAt: number;
}

/** A change of one offset. With null `metadata`, it removes the offset. */
export interface OffsetChange extends GroupPartition {
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly metadata: string | null;
}
