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

/** The subject of `origin` must own the transactional id. `signal` only stops the waiting. */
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

  /** Opens the transaction if needed. Also rejects with `UNKNOWN_LOG`. */
  addPartitions(request: AddToTransaction, call: TransactionCall): Promise<void>;

  /** Stores offsets of a group as pending. */
  addOffsets(request: AddTransactionOffsets, call: TransactionCall): Promise<void>;

  /**
   * Commits or aborts in all partitions and groups, with a single log entry. A commit appends each pending offset entry
   * as a keyless record to the groups' internal topic, if that exists. Resolves with the identity for the next
   * transaction, when the high watermarks include the log entry.
   */
  end(request: EndTransaction, call: TransactionCall): Promise<ProducerIdentity>;

  /** Aborts a transaction on an operator's request. Resolves with false if that transaction is not open. */
  abort(request: AbortTransaction, call: TransactionCall): Promise<boolean>;

  /**
   * The pending offset entries that a commit by this producer would append, as of all decided requests. Empty if it has
   * no open transaction, or is fenced.
   */
  pendingOffsets(transactionalId: string, producer: ProducerIdentity): readonly Uint8Array[];

  /**
   * The pending offset entries of all transactions, from the decision to store them until the end of their transaction
   * is committed. An entry can occur twice, as two arrays that each keep their identity.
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
