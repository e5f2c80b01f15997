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

/**
 * The group coordinator's operations that `TransactionCoordinator` uses. The asynchronous ones reject with `NOT_LEADER`
 * if this server is not the leader.
 */
export interface TransactionGroups {
  /**
   * The current Raft term. Undefined if this server is not the leader, or has not yet notified the
   * `Coordinator.onElected` listener in this term.
   */
  term(): number | undefined;
  /** Creates the topic of the groups if it is missing. */
  createTopic(): Promise<void>;
  /** See `GroupLog.letAppend`. */
  letAppend<Result>(append: () => Promise<Result>): Promise<Result>;
}

/** The group and topics of a transaction's pending offsets, decoded once for use in permission checks. */
interface Claim {
  readonly groupId: string;
  readonly topicIds: readonly number[];
}

/**
 * Passes the requests of transactional producers to the log, one at a time per transactional id, and tracks the
 * consumer offsets that their transactions commit.
 *
 * Such an offset is pending from the time its group accepts it until its transaction ends. A member that is assigned
 * the partition in the meantime must wait, or it would start at the old offset and process the same records again.
 *
 * Permission checks for a group include the topics of its pending offsets, as if those were already committed. This is
 * necessary because permissions for the group are not checked again when the transaction commits.
 */
export class TransactionCoordinator {
  readonly #transactions: Transactions;
  readonly #groups: TransactionGroups;
  /** For each transactional id with requests in progress, a promise that resolves when its last queued request ends. */
  readonly #lastRequests = new Map<string, Promise<unknown>>();
  /**
   * Encoded offset commits that are pending, although `#transactions` may not list them. An offset commit is in this
   * set during two periods:
   *
   * - after the group has accepted the offsets, until they are stored in the log as part of the transaction;
   * - after the transaction has started to commit, until the offsets are applied to the group table.
   */
  readonly #inTransit = new Set<Uint8Array>();
  readonly #claims = new WeakMap<Uint8Array, Claim>();
  /** The cache for `pendingTopicIds`, which a group listing calls for every group. Valid for one event loop turn. */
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
   * Handles TxnOffsetCommit. `check` validates the offsets against their group, and those that it accepts are added to
   * the transaction. Resolves with the per-partition `errorCodes` from `check`. If adding the offsets fails, `error` is
   * also set, and applies to all partitions that `check` accepted.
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

  /**
   * Marks the offsets in `entry` as pending. Call this synchronously when the group accepts a TxnOffsetCommit (the
   * `check` callback of `addOffsets`), so that no other request can run in between and miss those offsets.
   */
  accept(entry: Uint8Array): void {
    this.#inTransit.add(entry);
    if (this.#topicIdsByGroup !== undefined) this.#index(entry, this.#topicIdsByGroup);
  }

  /**
   * The ids of the topics for which unfinished transactions have offsets in this group, as one array per entry. Each
   * call returns the same inner arrays, because permission decisions are cached by array identity.
   */
  pendingTopicIds(groupId: string): (readonly number[])[] {
    if (this.#topicIdsByGroup === undefined) {
      if (!this.#transactions.hasIds) return [];
      this.#topicIdsByGroup = new Map();
      for (const entry of this.pendingEntries()) this.#index(entry, this.#topicIdsByGroup);
      setImmediate(() => (this.#topicIdsByGroup = undefined));
    }
    return [...(this.#topicIdsByGroup.get(groupId) ?? [])];
  }

  /** Commits or aborts a transaction. A commit resolves only after the transaction's offsets are in the group table. */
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
   * Maps each of the given groups to the partitions for which an unfinished transaction contains an offset commit.
   * Groups with no such partitions are omitted. Before resolving, waits until the group table contains the offsets of
   * all transactions that committed before this call.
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

  /** Yields the encoded offset commits of unfinished transactions, which may still be applied to the group table. */
  *pendingEntries(): Generator<Uint8Array, void> {
    yield* this.#inTransit;
    yield* this.#transactions.allPendingOffsets();
  }

  /**
   * Returns a function that calls `run` only if this server is still the leader in the current term, and otherwise
   * rejects with `NOT_LEADER`. Client connections are closed after an election, and a request that is still queued from
   * a closed connection must not run in the new term.
   */
  #inThisTerm<Result>(run: () => Promise<Result>): () => Promise<Result> {
    const term = this.#groups.term();
    return () =>
      term !== undefined && term === this.#groups.term()
        ? run()
        : Promise.reject(notCoordinating());
  }

  /**
   * Runs `request` after all earlier requests for the same transactional id have finished. The queue needs no size
   * limit, because each connection has at most one of these requests in progress.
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
