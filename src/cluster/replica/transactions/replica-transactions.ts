import { assert, withFields } from "#base";
import type {
  AbortTransaction,
  AddToTransaction,
  AddTransactionOffsets,
  AppendOptions,
  EndTransaction,
  InitTransactions,
  OpenTransactionInfo,
  PartitionProducer,
  ProducerIdentity,
  TopicPartition,
  TransactionInfo,
} from "#base";
import { partitionNamed } from "#storage/log";
import type { Log, OpenTransaction, TopicTable, TransactionRow } from "#storage/log";
import type { ProducerTable } from "../producers/producers.ts";
import type { TransactionRequest } from "./rules.ts";

type Call = Pick<AppendOptions, "origin" | "signal">;

/**
 * Proposes a transaction request. Once the request is committed, resolves with the producer's id and epoch, or with
 * undefined if an abort found no open transaction.
 */
export type ProposeTransaction = (
  asked: TransactionRequest,
  call: Call,
) => Promise<ProducerIdentity | undefined>;

export interface ReplicaTransactionsDeps {
  readonly log: Pick<Log, "committedTopics" | "topics">;
  readonly producers: ProducerTable;
  readonly propose: ProposeTransaction;
}

const STATES = { commit: "committed", abort: "aborted" } as const;

/** Implements the services' `Transactions` interface, which documents the methods, for a replica's log. */
export class ReplicaTransactions {
  readonly #deps: ReplicaTransactionsDeps;

  constructor(deps: ReplicaTransactionsDeps) {
    this.#deps = deps;
  }

  /** Returns a view of the same transactions that proposes every change through the function that `wrap` returns. */
  through(wrap: (propose: ProposeTransaction) => ProposeTransaction): ReplicaTransactions {
    return new ReplicaTransactions(withFields(this.#deps, { propose: wrap(this.#deps.propose) }));
  }

  init(request: InitTransactions, call: Call): Promise<ProducerIdentity> {
    return this.#identityAfter({ kind: "init", request }, call);
  }

  async addPartitions(request: AddToTransaction, call: Call): Promise<void> {
    await this.#deps.propose({ kind: "add", request }, call);
  }

  async addOffsets(request: AddTransactionOffsets, call: Call): Promise<void> {
    await this.#deps.propose({ kind: "offsets", request }, call);
  }

  end(request: EndTransaction, call: Call): Promise<ProducerIdentity> {
    return this.#identityAfter({ kind: "end", request }, call);
  }

  async abort(request: AbortTransaction, call: Call): Promise<boolean> {
    return (await this.#deps.propose({ kind: "abort", request }, call)) !== undefined;
  }

  async #identityAfter(asked: TransactionRequest, call: Call): Promise<ProducerIdentity> {
    const producer = await this.#deps.propose(asked, call);
    assert(producer !== undefined, "the response to a producer has its identity");
    return producer;
  }

  pendingOffsets(transactionalId: string, { id, epoch }: ProducerIdentity): readonly Uint8Array[] {
    const row = this.#deps.log.topics.transactions.named(transactionalId);
    const isCurrent = row?.producer.id === id && row.producer.epoch === epoch;
    return isCurrent ? (row.open?.offsets ?? []) : [];
  }

  *allPendingOffsets(): Generator<Uint8Array, void> {
    // Check both the latest and the committed transaction table. A transaction's offsets remain pending until the entry
    // that ends it is committed. Until then, a new leader can discard that entry and choose a different outcome.
    for (const { transactions } of [this.#deps.log.topics, this.#committed]) {
      for (const { open } of transactions.open) yield* open?.offsets ?? [];
    }
  }

  get hasIds(): boolean {
    return this.#deps.log.topics.transactions.ids.total > 0;
  }

  *list(which: "all" | "open"): Generator<TransactionInfo, void> {
    const topics = this.#committed;
    for (const row of topics.transactions[which]) yield infoOf(row, topics);
  }

  describe(transactionalId: string): TransactionInfo | undefined {
    const topics = this.#committed;
    const row = topics.transactions.named(transactionalId);
    return row && infoOf(row, topics);
  }

  producersOf(partitions: readonly TopicPartition[]): PartitionProducer[][] {
    const topics = this.#committed;
    const ids = partitions.map((each) => partitionNamed(topics, each));
    return this.#deps.producers.lastBatchesIn(ids).map((batches, at) =>
      batches.map(({ isTransactional, id, epoch, lastSequence, lastAppendedAtMs }) => {
        const partition = ids[at];
        const open = isTransactional ? topics.transactions.ofProducer(id)?.open : undefined;
        const added = partition && open?.partitions.get(partition);
        const transactionOffset = added && added.records > 0 ? added.firstOffset : undefined;
        return { id, epoch, lastSequence, lastAppendedAtMs, transactionOffset };
      }),
    );
  }

  get #committed(): TopicTable {
    return this.#deps.log.committedTopics.table;
  }
}

function infoOf(row: TransactionRow, topics: TopicTable): TransactionInfo {
  const { transactionalId, owner, producer, timeoutMs, lastResult } = row;
  const open = row.open && openInfoOf(row.open, topics);
  const idle = lastResult === undefined ? "empty" : STATES[lastResult];
  return { transactionalId, owner, producer, timeoutMs, state: open ? "open" : idle, open };
}

function openInfoOf(open: OpenTransaction, topics: TopicTable): OpenTransactionInfo {
  const partitions = Array.from(open.partitions, ({ topicId, partition, records, firstOffset }) => {
    const topic = topics.withId(topicId);
    assert(topic !== undefined, "a transaction has no partitions of deleted topics");
    return { topic: topic.name, partition, firstOffset: records > 0 ? firstOffset : undefined };
  });
  const { firstIndex, startedAt: startedAtMs, offsets } = open;
  return { firstIndex, startedAtMs, partitions, hasOffsets: offsets.length > 0 };
}
