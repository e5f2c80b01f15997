import type { TopicPartitions } from "./modern/partitions.ts";
import type { GroupProtocol, StoredGroup } from "./stored.ts";

/** A unique id that the driver gives each client request, so that it can match a `reply` action to its request. */
export type RequestId = number;

/** The sender of a request. */
export interface Sender {
  readonly memberId: string;
  /** The name of a static member, or null. */
  readonly instanceId: string | null;
}

/** JoinGroup. Adds a new member to the group, or rejoins an existing member for the next rebalance. */
export interface JoinEvent extends Sender {
  readonly kind: "join";
  readonly request: RequestId;
  /** The version of the request: some responses depend on it. */
  readonly version: number;
  /** A new UUID. The core derives a member id from it if the client has none. */
  readonly uuid: string;
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  /** Negative if this JoinGroup version has no rebalance timeout field. The session timeout is then used instead. */
  readonly rebalanceTimeoutMs: number;
  readonly protocolType: string;
  readonly protocols: readonly GroupProtocol[];
}

/** SyncGroup. Asks for the assignment; the group leader's request carries all assignments. */
export interface SyncEvent extends Sender {
  readonly kind: "sync";
  readonly request: RequestId;
  readonly generationId: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly assignments: readonly {
    readonly memberId: string;
    readonly assignment: Uint8Array;
  }[];
}

export interface HeartbeatEvent extends Sender {
  readonly kind: "heartbeat";
  readonly request: RequestId;
  readonly generationId: number;
}

/** ConsumerGroupHeartbeat. Null, or a negative timeout, means that a field has not changed. */
export interface ConsumerHeartbeatEvent extends Sender {
  readonly kind: "consumerHeartbeat";
  readonly request: RequestId;
  /**
   * The member's current epoch. Zero means that it is joining, and a negative value that it is leaving: see `EPOCH`.
   */
  readonly memberEpoch: number;
  readonly clientId: string;
  readonly clientHost: string;
  /** The connection's sequence number, which is higher for connections that this server accepted later. */
  readonly connection?: number;
  readonly rackId: string | null;
  readonly rebalanceTimeoutMs: number;
  readonly assignor: string | null;
  readonly names: readonly string[] | null;
  /** The subscription pattern. An empty string removes the member's current pattern. */
  readonly pattern: string | null;
  /** The topics that match the member's pattern. The driver fills in this field even if the pattern is unchanged. */
  readonly matched?: readonly string[];
  readonly owned: readonly TopicPartitions[] | null;
}

/** LeaveGroup. An administrator removes a static member by sending its instance id with an empty member id. */
export interface LeaveEvent {
  readonly kind: "leave";
  readonly request: RequestId;
  /**
   * Up to version 2, a request names a single member, whose error code is returned at the top level of the response.
   */
  readonly version: number;
  readonly members: readonly Sender[];
}

/**
 * A partition in a request. The driver resolves the topic name to `topicId`, which is undefined for an unknown topic.
 */
export interface NamedPartition {
  readonly topicId: number | undefined;
  readonly partition: number;
}

export interface CommittedPartition extends NamedPartition {
  readonly offset: number;
  /** −1 if it is not known. */
  readonly leaderEpoch: number;
  readonly metadata: string | null;
}

/** OffsetCommit, or TxnOffsetCommit. */
export interface CommitEvent extends Sender {
  readonly kind: "commit";
  readonly request: RequestId;
  readonly version: number;
  /**
   * The generation of a classic group, or the member epoch in a KIP-848 group. Negative if the client is not a member.
   */
  readonly generationId: number;
  readonly offsets: readonly CommittedPartition[];
  /**
   * True for TxnOffsetCommit. The group then validates the offsets without storing them. Its reply contains them as an
   * encoded entry, which is appended when the transaction commits.
   */
  readonly isTransactional?: boolean;
}

/** OffsetDelete. */
export interface DeleteOffsetsEvent {
  readonly kind: "deleteOffsets";
  readonly request: RequestId;
  /** Includes topic names, because the offsets of a topic cannot be deleted while a member subscribes to that name. */
  readonly partitions: readonly (NamedPartition & { readonly topic: string })[];
}

/** DeleteGroups, for one group. */
export interface DeleteEvent {
  readonly kind: "delete";
  readonly request: RequestId;
}

/** An event that ends with exactly one reply. */
export type GroupRequest =
  | JoinEvent
  | SyncEvent
  | HeartbeatEvent
  | ConsumerHeartbeatEvent
  | LeaveEvent
  | CommitEvent
  | DeleteOffsetsEvent
  | DeleteEvent;

export type GroupEvent =
  | GroupRequest
  /** A deadline may have passed: see the action `wakeAt`. */
  | { readonly kind: "tick" }
  /** Reports the outcome of an `append` action. `isCommitted` is false if it failed or its outcome is unknown. */
  | { readonly kind: "appended"; readonly token: number; readonly isCommitted: boolean }
  /** Restores the group's stored state. For a group that exists in the table, this must be the first event. */
  | { readonly kind: "elected"; readonly group: StoredGroup }
  /** Reports that this server is no longer the Raft leader. The group receives no further events. */
  | { readonly kind: "deposed" };
