import type { RequestId } from "./event.ts";
import type { TopicPartitions } from "./modern/partitions.ts";

/**
 * The replies below use the field names of Kafka's responses. Their values are also valid in older protocol versions.
 * They contain no topic names, which the driver adds.
 */

export interface JoinReply {
  readonly kind: "join";
  readonly errorCode: number;
  readonly generationId: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly leader: string;
  readonly skipAssignment: boolean;
  readonly memberId: string;
  /** All members with their subscriptions. Only the response to the group leader includes them. */
  readonly members: readonly {
    readonly memberId: string;
    readonly groupInstanceId: string | null;
    readonly metadata: Uint8Array;
  }[];
}

export interface SyncReply {
  readonly kind: "sync";
  readonly errorCode: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly assignment: Uint8Array;
}

export interface HeartbeatReply {
  readonly kind: "heartbeat";
  readonly errorCode: number;
}

export interface ConsumerHeartbeatReply {
  readonly kind: "consumerHeartbeat";
  readonly errorCode: number;
  readonly errorMessage: string | null;
  readonly memberId: string | null;
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  /** All partitions that the member may use; null if the member already knows them. */
  readonly assignment: readonly TopicPartitions[] | null;
}

export interface LeaveReply {
  readonly kind: "leave";
  readonly errorCode: number;
  /** One for each member of the request, from version 3 on. */
  readonly members: readonly {
    readonly memberId: string;
    readonly groupInstanceId: string | null;
    readonly errorCode: number;
  }[];
}

export interface CommitReply {
  readonly kind: "commit";
  /** One for each partition of the request, in its order. */
  readonly errorCodes: readonly number[];
  /**
   * For a transactional commit: the accepted offsets, encoded as an entry that the caller adds to the transaction.
   * Absent if no offset was accepted.
   */
  readonly entry?: Uint8Array;
}

export interface DeleteOffsetsReply {
  readonly kind: "deleteOffsets";
  /** The error of the whole request. */
  readonly errorCode: number;
  /** One for each partition of the request, in its order; none if the whole request failed. */
  readonly errorCodes: readonly number[];
}

export interface DeleteReply {
  readonly kind: "delete";
  readonly errorCode: number;
}

export type GroupReply =
  | JoinReply
  | SyncReply
  | HeartbeatReply
  | ConsumerHeartbeatReply
  | LeaveReply
  | CommitReply
  | DeleteOffsetsReply
  | DeleteReply;

/** Responds to a request. */
export interface ReplyAction {
  readonly kind: "reply";
  readonly request: RequestId;
  readonly body: GroupReply;
}

/**
 * Appends an entry to the replicated log. Entries must be proposed in the order of the actions. The
 * event `appended` with the token reports the outcome.
 */
export interface AppendAction {
  readonly kind: "append";
  readonly token: number;
  readonly payload: Uint8Array;
}

/**
 * Asks the caller to send a `tick` event at `atMs`. This action supersedes any previous `wakeAt` action. Sending the
 * event too early is harmless.
 */
export interface WakeAction {
  readonly kind: "wakeAt";
  readonly atMs: number;
}

export type GroupAction = ReplyAction | AppendAction | WakeAction;
