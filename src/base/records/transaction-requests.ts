/** The requests that transactional producers and operators send to the leader, and its responses. */
import type { ProglogError } from "../errors.ts";
import type { TopicPartition } from "../topic.ts";
import type { ProducerIdentity } from "./append.ts";

/**
 * Why the leader rejected a transactional request or batch. It is sent as the error's `details.reason`, and the error
 * has `notAppended` set. The numbers are Kafka's error codes.
 */
export type TransactionRejection =
  /** A server of the cluster has a version without transactions (53). */
  | "older-servers"
  /** The transactional id belongs to another subject (53). */
  | "other-owner"
  /** The transactional id is empty or too long (42). */
  | "invalid-id"
  /** The timeout is below 1 ms or above the limit (50). */
  | "invalid-timeout"
  /** The transactional id is unknown, or has another producer id (49). */
  | "unknown-producer"
  /** The producer's epoch is not the current epoch (90 or 47). */
  | "fenced"
  /**
   * No transaction is open, the partition was not added to it, or the request tries to commit an aborted transaction or
   * abort a committed one (48).
   */
  | "invalid-state"
  /** `default` or an internal topic (17). */
  | "invalid-topic"
  /** One transaction has too many partitions (42), or too many bytes of offsets (28). */
  | "too-many-partitions"
  | "too-many-offsets"
  /**
   * The client has reached its quota of transactional ids or open transactions, and should retry later (51, or 7 in a
   * Produce response).
   */
  | "no-room"
  /** The producer has since used a newer connection. Close this connection without a response. */
  | "old-connection";

/** Undefined for other errors, such as `NOT_LEADER`, `UNKNOWN_LOG` and `SEQUENCE_GAP`. */
export function transactionRejectionOf(error: ProglogError): TransactionRejection | undefined {
  return error.details["reason"] as TransactionRejection | undefined;
}

/** A producer's connection. `isConnected` becomes false when it closes. */
export interface TransactionClient {
  readonly isConnected: boolean;
}

interface TransactionRequest {
  readonly transactionalId: string;
  /** When the table of transactional ids is full, the ids of connected clients are evicted last. */
  readonly client?: TransactionClient | undefined;
  /**
   * The number of the client's connection; the server numbers them as it accepts them, from 1. A request on an older
   * connection than its producer's latest is rejected with `old-connection`. Undefined with transaction version 2,
   * whose epochs tell transactions apart.
   */
  readonly connection?: number | undefined;
}

export interface InitTransactions extends TransactionRequest {
  readonly timeoutMs: number;
  /** The longest timeout that this server allows. Default: `limits.transactionTimeoutMsMax`. */
  readonly timeoutMsMax?: number | undefined;
  /** The client's current producer id and epoch; undefined if it has just started. */
  readonly producer?: ProducerIdentity | undefined;
  /**
   * Whether the caller may administer the cluster. An administrator can initialize a transactional id that another
   * client owns. This fences the current producer, and leaves the id without an owner.
   */
  readonly isOperator?: boolean | undefined;
}

export interface AddToTransaction extends TransactionRequest {
  readonly producer: ProducerIdentity;
  /** All are added, or none. An empty list only opens the transaction. */
  readonly partitions: readonly TopicPartition[];
}

export interface AddTransactionOffsets extends TransactionRequest {
  readonly producer: ProducerIdentity;
  /**
   * The consumer offsets to commit, encoded as an update to the consumer groups' state. The log stores it unchanged.
   */
  readonly entry: Uint8Array;
  /** Transaction version 2: opens the transaction if needed. */
  readonly opens: boolean;
}

export interface EndTransaction extends TransactionRequest {
  readonly producer: ProducerIdentity;
  readonly commit: boolean;
  /** In transaction version 2, ending a transaction bumps the epoch. */
  readonly raisesEpoch: boolean;
}

/** An operator's abort. It also raises the epoch, like a timeout. */
export interface AbortTransaction {
  readonly transactionalId: string;
  /** If set, aborts only the transaction with this `TransactionInfo.open.firstIndex`, instead of whichever is open. */
  readonly firstIndex?: number | undefined;
}

/** A transactional id, as of the committed entries. */
export interface TransactionInfo {
  readonly transactionalId: string;
  /** The authenticated client (subject) that owns the transactional id. Empty if any client may use the id. */
  readonly owner: string;
  readonly producer: ProducerIdentity;
  readonly timeoutMs: number;
  /** `empty`: there was no transaction since the producer started. */
  readonly state: "empty" | "open" | "committed" | "aborted";
  readonly open: OpenTransactionInfo | undefined;
}

export interface OpenTransactionInfo {
  /** The index of the entry that opened it. */
  readonly firstIndex: number;
  /** Milliseconds since 1970, by the clock of the leader at that time. */
  readonly startedAtMs: number;
  /** Excludes partitions of deleted topics. `firstOffset` is undefined until a partition has a batch. */
  readonly partitions: readonly (TopicPartition & { readonly firstOffset: number | undefined })[];
  readonly hasOffsets: boolean;
}

/** A producer for which the log still tracks the last batch appended to a partition. */
export interface PartitionProducer extends ProducerIdentity {
  /** The sequence of its last record, and when that was appended (ms since 1970). */
  readonly lastSequence: number;
  readonly lastAppendedAtMs: number;
  /** The first offset of its open transaction in this partition. */
  readonly transactionOffset: number | undefined;
}
