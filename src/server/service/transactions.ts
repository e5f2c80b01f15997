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
 * Manages the transactions of Kafka producers. `ClusterLog.transactions` implements this.
 *
 * Only the leader can change a transaction; other servers reject with `NOT_LEADER`. The leader processes these changes
 * and appends in the order in which they were called. Each method resolves once its change is committed, and is safe to
 * retry.
 *
 * If a request violates the transaction protocol, `transactionRejectionOf` extracts the reason from the error. As with
 * an append, a method can also reject with `UNAVAILABLE`, `RESOURCE_EXHAUSTED`, `STORAGE_FAILED` or the signal's abort
 * reason.
 *
 * To append a batch in a transaction, call `Topics.appendBatch` with `AppendOptions.transaction`. The calling code must
 * check the permissions for topics and groups.
 */
export interface Transactions {
  /**
   * Registers a transactional id. If the id already exists, aborts any open transaction and raises the producer epoch.
   */
  init(request: InitTransactions, call: TransactionCall): Promise<ProducerIdentity>;

  /**
   * Adds partitions to the transaction, and opens the transaction if needed. In addition to the errors listed for this
   * interface, it can reject with `UNKNOWN_LOG`.
   */
  addPartitions(request: AddToTransaction, call: TransactionCall): Promise<void>;

  /** Adds a consumer group's offsets to the transaction. They take effect only when the transaction commits. */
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
   * Returns the encoded group offsets that are pending in any transaction. Offsets are pending from when the leader
   * accepts them until Raft commits the entry that ends their transaction.
   *
   * The same offsets can appear twice: once from the leader's latest state, and once from the committed state. Each
   * state yields the same `Uint8Array` objects on every call.
   */
  allPendingOffsets(): Iterable<Uint8Array>;

  /** Whether the log has any transactional id. */
  readonly hasIds: boolean;

  /** All transactional ids, or only those with an open transaction. Works on any server. */
  list(which: "all" | "open"): Iterable<TransactionInfo>;

  describe(transactionalId: string): TransactionInfo | undefined;

  /**
   * Returns one list of idempotent and transactional producers for each element of `partitions`. Each call scans all
   * producers in the log.
   */
  producersOf(partitions: readonly TopicPartition[]): readonly (readonly PartitionProducer[])[];
}
