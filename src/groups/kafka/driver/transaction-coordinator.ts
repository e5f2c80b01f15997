import type {
  AddToTransaction,
  AddTransactionOffsets,
  EndTransaction,
  InitTransactions,
  ProducerIdentity,
} from "#base";
import { changedPartitionsIn, groupIdIn } from "#groups/kafka/core";
import type { CommitReply, GroupPartition } from "#groups/kafka/core";
import type { TransactionCall, Transactions } from "#server/service";
import { notCoordinating } from "./errors.ts";

/** What transactions need of the coordinator. Promises reject with `NOT_LEADER` if this server does not lead. */
export interface TransactionGroups {
  /** The term in which this server leads, once `Coordinator.onElected` has reported it. */
  term(): number | undefined;
  /** Creates the topic of the groups if it is missing. */
  createTopic(): Promise<void>;
  /** See `GroupLog.letAppend`. */
  letAppend<Result>(append: () => Promise<Result>): Promise<Result>;
}

/** The group and the topics that an entry with offsets refers to. */
interface Claim {
  readonly groupId: string;
  readonly topicIds: readonly number[];
}

/**
 * Passes the requests of transactional producers to the log, one at a time per transactional id, and connects their
 * offsets with the groups.
 *
 * An offset is pending from the moment at which its group accepts it until its transaction has ended. A member that
 * gets the partition meanwhile must wait, or it would process the same records again. Pending offsets claim their group
 * like committed ones, because the commit checks no permission.
 */
export class TransactionCoordinator {
  readonly #transactions: Transactions;
  readonly #groups: TransactionGroups;
  /** Resolves after the last request of each id that has any in progress. */
  readonly #lastRequests = new Map<string, Promise<unknown>>();
  /** Entries in transit: accepted by their group but not yet in the log, or committing but not yet in the table. */
  readonly #inTransit = new Set<Uint8Array>();
  readonly #claims = new WeakMap<Uint8Array, Claim>();
  /** Cached for one event loop turn, because listing the groups looks up every group. */
  #topicIdsByGroup: Map<string, Set<readonly number[]>> | undefined;

  constructor(transactions: Transactions, groups: TransactionGroups) {
    this.#transactions = transactions;
    this.#groups = groups;
  }

  init(request: InitTransactions, call: TransactionCall): Promise<ProducerIdentity> {
    return this.#exclusively(request, () => this.#transactions.init(request, call));
  }

  addPartitions(request: AddToTransaction, call: TransactionCall): Promise<void> {
    return this.#exclusively(request, () => this.#transactions.addPartitions(request, call));
  }

  /**
   * Stores the offsets that `check` accepts. Resolves with its error codes, and with the error of the log,
   * which concerns the accepted offsets.
   */
  addOffsets(
    request: Omit<AddTransactionOffsets, "entry">,
    call: TransactionCall,
    check: () => Promise<CommitReply>,
  ): Promise<{ readonly errorCodes: readonly number[]; readonly error?: unknown }> {
    const checkInTerm = this.#inThisTerm(check);
    return this.#exclusively(request, async () => {
      await this.#groups.createTopic();
      const { errorCodes, entry } = await checkInTerm();
      if (entry === undefined) return { errorCodes };
      this.accept(entry);
      try {
        await this.#transactions.addOffsets({ ...request, entry }, call);
        return { errorCodes };
      } catch (error) {
        return { errorCodes, error };
      } finally {
        this.#inTransit.delete(entry);
      }
    });
  }

  /** Call it at the moment at which `check` of `addOffsets` accepts the entry, before any other request. */
  accept(entry: Uint8Array): void {
    this.#inTransit.add(entry);
    if (this.#topicIdsByGroup !== undefined) this.#index(entry, this.#topicIdsByGroup);
  }

  /** The topics of a group's pending offsets. Each array keeps its identity across calls. */
  pendingTopicIds(groupId: string): (readonly number[])[] {
    if (this.#topicIdsByGroup === undefined) {
      if (!this.#transactions.hasIds) return [];
      this.#topicIdsByGroup = new Map();
      for (const entry of this.pendingEntries()) this.#index(entry, this.#topicIdsByGroup);
      setImmediate(() => (this.#topicIdsByGroup = undefined));
    }
    return [...(this.#topicIdsByGroup.get(groupId) ?? [])];
  }

  /** Ends a transaction. When a commit resolves, its offsets are in the group table. */
  end(request: EndTransaction, call: TransactionCall): Promise<ProducerIdentity> {
    const { transactionalId, producer, commit } = request;
    const end = this.#inThisTerm(() => this.#transactions.end(request, call));
    return this.#exclusively(request, async () => {
      const entries = commit
        ? [...this.#transactions.pendingOffsets(transactionalId, producer)]
        : [];
      for (const entry of entries) this.#inTransit.add(entry);
      try {
        return await (entries.length > 0 ? this.#groups.letAppend(end) : end());
      } finally {
        for (const entry of entries) this.#inTransit.delete(entry);
      }
    });
  }

  /**
   * The partitions with pending offsets, for those of the groups that have any. When it resolves, the
   * table has the offsets of all transactions that had ended at the call.
   */
  async pendingIn(groupIds: ReadonlySet<string>): Promise<Map<string, GroupPartition[]>> {
    const pending = new Map<string, GroupPartition[]>();
    if (!this.#transactions.hasIds) return pending;
    for (const entry of this.pendingEntries()) {
      const groupId = groupIdIn(entry);
      if (!groupIds.has(groupId)) continue;
      const partitions = pending.get(groupId) ?? [];
      pending.set(groupId, partitions);
      for (const partition of changedPartitionsIn(entry)) partitions.push(partition);
    }
    await this.#groups.letAppend(() => Promise.resolve());
    return pending;
  }

  #index(entry: Uint8Array, byGroup: Map<string, Set<readonly number[]>>): void {
    const claim = this.#claims.get(entry) ?? {
      groupId: groupIdIn(entry),
      topicIds: [...new Set(changedPartitionsIn(entry).map(({ topicId }) => topicId))],
    };
    this.#claims.set(entry, claim);
    const lists = byGroup.get(claim.groupId) ?? new Set<readonly number[]>();
    byGroup.set(claim.groupId, lists.add(claim.topicIds));
  }

  /** The entries with offsets that transactions may still commit. */
  *pendingEntries(): Generator<Uint8Array, void> {
    yield* this.#inTransit;
    yield* this.#transactions.allPendingOffsets();
  }

  /** An election closes the older connections, so their requests must not be executed after it. */
  #inThisTerm<Result>(run: () => Promise<Result>): () => Promise<Result> {
    const term = this.#groups.term();
    return () =>
      term !== undefined && term === this.#groups.term()
        ? run()
        : Promise.reject(notCoordinating());
  }

  /**
   * Serializes requests per transactional id. The queues are bounded, as each connection has one request in progress.
   */
  #exclusively<Result>(
    { transactionalId }: { readonly transactionalId: string },
    request: () => Promise<Result>,
  ): Promise<Result> {
    const run = this.#inThisTerm(request);
    const result = this.#lastRequests.get(transactionalId)?.then(run) ?? run();
    const forget = (): void => {
      if (this.#lastRequests.get(transactionalId) === last) {
        this.#lastRequests.delete(transactionalId);
      }
    };
    const last: Promise<void> = result.then(forget, forget);
    this.#lastRequests.set(transactionalId, last);
    return result;
  }
}
