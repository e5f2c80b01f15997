import type {
  AbortTransaction,
  AddToTransaction,
  AddTransactionOffsets,
  AppendOptions,
  EndTransaction,
  InitTransactions,
  PartitionProducer,
  ProducerIdentity,
  TopicPartition,
  TransactionInfo,
} from "#base";

/**
 * The client in `origin` must own the transactional id. Aborting `signal` stops waiting for the result, but does not
 * cancel the change.
 */
export type TransactionCall = Pick<AppendOptions, "origin" | "signal">;

/**
 * The transactions of Kafka's producers. `ClusterLog.transactions` implements this.
 *
 * Changes are decided in the order of the calls, together with appends, and only by the leader: other servers reject
 * them with `NOT_LEADER`. Each resolves when it is committed, and can be retried. `transactionRejectionOf` names the
 * reason for a rejection under the transaction protocol's rules. Other errors are those of an append: `UNAVAILABLE`,
 * `RESOURCE_EXHAUSTED`, `STORAGE_FAILED`, and those of the signal.
 *
 * Batches are appended by `Topics.appendBatch` with `AppendOptions.transaction`. The caller checks the permissions for
 * topics and groups.
 */
export interface Transactions {
  /** Creates the id, or aborts its open transaction and raises its epoch. */
  init(request: InitTransactions, call: TransactionCall): Promise<ProducerIdentity>;

  /**
   * Adds partitions to the transaction, opening it if needed. Besides the errors above, it can reject with
   * `UNKNOWN_LOG`.
   */
  addPartitions(request: AddToTransaction, call: TransactionCall): Promise<void>;

  /** Stores offsets of a group as pending. */
  addOffsets(request: AddTransactionOffsets, call: TransactionCall): Promise<void>;

  /**
   * Commits or aborts the transaction in all partitions and groups, with a single log entry. A commit appends each
   * pending set of group offsets as a keyless record to the groups' internal topic, if that topic exists. Resolves once
   * the high watermarks include the log entry, with the producer id and epoch for the next transaction.
   */
  end(request: EndTransaction, call: TransactionCall): Promise<ProducerIdentity>;

  /** Aborts a transaction on an operator's request. Resolves with false if that transaction is not open. */
  abort(request: AbortTransaction, call: TransactionCall): Promise<boolean>;

  /**
   * Returns the encoded group offsets that would be appended if this producer committed its transaction. This reflects
   * all requests that the leader has accepted, even those that Raft has not committed yet. Empty if the producer has no
   * open transaction, or is fenced.
   */
  pendingOffsets(transactionalId: string, producer: ProducerIdentity): readonly Uint8Array[];

  /**
   * Returns the encoded group offsets that are pending in any transaction. They are included from when the leader
   * accepts them until Raft has committed the entry that ends their transaction. Both the latest and the committed
   * state are scanned, so the same offsets can appear twice. Each of the two arrays stays the same object across calls.
   */
  allPendingOffsets(): Iterable<Uint8Array>;

  /** Whether the log has any transactional id. */
  readonly hasIds: boolean;

  /** All transactional ids, or only those with an open transaction. Works on any server. */
  list(which: "all" | "open"): Iterable<TransactionInfo>;

  describe(transactionalId: string): TransactionInfo | undefined;

  /** The idempotent and transactional producers of each partition, in the same order. Scans all producers. */
  producersOf(partitions: readonly TopicPartition[]): readonly (readonly PartitionProducer[])[];
}
