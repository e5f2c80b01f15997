import { asTransactional, encodeBatch } from "../../src/base/index.ts";
import type { ProducerIdentity, RecordInput, TopicPartition } from "../../src/base/index.ts";
import { TOPICS } from "./ledger.ts";
import type { Stage } from "./stage.ts";

const KEYS = 20;
const BATCH_RECORDS_MAX = 6;
const PADDING_BYTES_MAX = 120;
const BALLAST_BYTES = 1_500;
const TRANSACTION_TIMEOUT_MS = 1_200;
const BACKOFF_MS = 60;

export const STATE: TopicPartition = { topic: TOPICS.state, partition: 0 };
export const MIXED: TopicPartition = { topic: TOPICS.mixed, partition: 1 };
export const FORMER: TopicPartition = { topic: TOPICS.former, partition: 0 };
export const TARGETS: readonly [TopicPartition, ...TopicPartition[]] = [STATE, STATE, MIXED];

/** Clients that write values and tombstones. They check nothing: the ledger has what was committed. */
export class Writers {
  appends = 0;
  acknowledged = 0;
  readonly #stage: Stage;
  #values = 0;
  #keyless = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  start(): void {
    const stage = this.#stage;
    const { batches, ballast, transactionals } = stage.mixture;
    stage.every(batches, () => void this.append(stage.pick(...TARGETS), this.#draw()));
    stage.every(ballast, () => void this.addBallast());
    for (let i = 0; i < transactionals; i++) void this.#transact(`writer-${i}`);
  }

  /** No value is a part of another one, so that files can be searched for it. */
  value(key: number | null, bytes = 0): RecordInput {
    const value = Buffer.from(`<v${++this.#values}>`.padEnd(bytes, "."));
    return { key: key === null ? null : Buffer.from(`k${key}`), value };
  }

  /** Records that stay, so that the segments around them are not worth a rewrite. */
  addBallast(): Promise<boolean> {
    return this.append(FORMER, [this.value(0, BALLAST_BYTES), this.value(0)]);
  }

  tombstone(key: number): RecordInput {
    return { key: Buffer.from(`k${key}`), value: null };
  }

  /** Resolves with whether the records were acknowledged. */
  async append(
    to: TopicPartition,
    records: readonly RecordInput[],
    transaction?: Transaction,
  ): Promise<boolean> {
    const stage = this.#stage;
    const stamp = transaction?.stamp(to, records.length);
    const batch = encodeBatch(records, { nowMs: stage.world.clock().now(), stamp });
    this.appends += 1;
    const answer = await stage.atLeader(({ replica }) =>
      transaction === undefined
        ? replica.appends.appendBatch(batch, { to })
        : replica.appends.appendBatch(asTransactional(batch), { to, transaction }),
    );
    if (answer !== undefined) this.acknowledged += 1;
    return answer !== undefined;
  }

  /** Aborts the open transaction of the id. */
  async init(transactionalId: string, timeoutMs: number): Promise<Transaction | undefined> {
    const producer = await this.#stage.atLeader(({ replica }) =>
      replica.transactions.init({ transactionalId, timeoutMs }, {}),
    );
    return producer && new Transaction(transactionalId, producer);
  }

  /** Resolves with the next transaction. */
  async end(ended: Transaction, commit: boolean): Promise<Transaction | undefined> {
    const { transactionalId, producer } = ended;
    const next = await this.#stage.atLeader(({ replica }) =>
      replica.transactions.end({ transactionalId, producer, commit, raisesEpoch: true }, {}),
    );
    return next && new Transaction(transactionalId, next);
  }

  /** The last transaction stays open until its timeout. */
  async #transact(transactionalId: string): Promise<void> {
    const stage = this.#stage;
    let next: Transaction | undefined;
    while (stage.isStormy) {
      await stage.sleep(BACKOFF_MS + stage.below(500));
      next ??= await this.init(transactionalId, TRANSACTION_TIMEOUT_MS);
      for (let left = 1 + stage.below(3); left > 0 && next !== undefined; left--) {
        if (!(await this.append(stage.pick(...TARGETS), this.#draw(), next))) next = undefined;
        await stage.sleep(stage.below(stage.pick(20, 20, 700)));
      }
      next &&= await this.end(next, stage.chance(0.6));
    }
  }

  /**
   * Every round keeps all records without a key. If these filled its limit of records, it would stop for
   * good, as documented. That limit is 2 ** 28 in a server, and as low as 64 here.
   */
  #drawsKeyless(): boolean {
    const stage = this.#stage;
    const keylessMax = (stage.mixture.limits.recordsMax ?? Infinity) / 4;
    return stage.chance(0.02) && this.#keyless++ < keylessMax;
  }

  /** Low keys are frequent, so that high ones pass through several copies. */
  #draw(): RecordInput[] {
    const stage = this.#stage;
    return Array.from({ length: 1 + stage.below(BATCH_RECORDS_MAX) }, () => {
      const key = stage.below(stage.chance(0.5) ? KEYS : KEYS / 5);
      if (stage.chance(stage.mixture.tombstoneShare)) return this.tombstone(key);
      const record = this.value(this.#drawsKeyless() ? null : key, stage.below(PADDING_BYTES_MAX));
      if (stage.chance(0.8)) return record;
      // The times of producers need not rise, and say nothing about the age of a record.
      const timestampMs = stage.world.clock().now() - stage.below(100_000);
      return { ...record, timestampMs, headers: [{ key: "h", value: record.key ?? null }] };
    });
  }
}

/** One transaction of version 2: each has its own epoch, and batches add their partitions. */
export class Transaction {
  readonly transactionalId: string;
  readonly addsPartition = true;
  readonly producer: ProducerIdentity;
  readonly #sequences = new Map<TopicPartition, number>();

  constructor(transactionalId: string, producer: ProducerIdentity) {
    this.transactionalId = transactionalId;
    this.producer = producer;
  }

  stamp(to: TopicPartition, count: number): ProducerIdentity & { readonly sequence: number } {
    const sequence = this.#sequences.get(to) ?? 0;
    this.#sequences.set(to, sequence + count);
    return { ...this.producer, sequence };
  }
}
