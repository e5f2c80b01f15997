import {
  BatchBuilder,
  batchEndOffset,
  checkRecord,
  DEFAULT_TOPIC,
  DEFAULT_TOPIC_ID,
  ProglogError,
  readBatchHeader,
  stampBatch,
  unknownTopic,
  validateBatch,
} from "../../src/base/index.ts";
import type {
  AppendAnswer,
  AppendOptions,
  AppendOutcome,
  ProducerIdentity,
  RecordInput,
  ServersInfo,
  TopicPartition,
  TopicState,
} from "../../src/base/index.ts";
import { inflateBounded } from "../../src/storage/compression/index.ts";
import { TopicTable } from "../../src/storage/log/index.ts";
import type { PartitionReader, Topics } from "../../src/server/service/index.ts";

export interface MemoryCommitLogOptions {
  /** False: entries are committed only by `commit()`. */
  readonly autoCommit?: boolean;
  /** False: `readCached` returns nothing, as for records that are only on the disk. */
  readonly cached?: boolean;
  readonly now?: () => number;
}

const DEFAULT: TopicState = {
  id: DEFAULT_TOPIC_ID,
  name: DEFAULT_TOPIC,
  settings: {},
  partitionCount: 1,
};

interface Proposal {
  readonly batch: Uint8Array;
  readonly answers: { resolve: (answer: AppendAnswer) => void; timestampMs: number }[];
}

/**
 * The topic `default` in memory, for tests and measurements of the services. It has real batches, group
 * commit (single records of one turn share a batch), offsets assigned at the commit, and rejections
 * before a proposal. It has no disk and ignores producers' stamps.
 */
export class MemoryCommitLog implements Topics {
  readonly listed: Topics["listed"] = new TopicTable();
  readonly retention: Topics["retention"] = { retentionBytes: 0, retentionMs: 0 };
  readonly isLeading = true;
  readonly reclaimStatus: Topics["reclaimStatus"] = {
    reclaimableBytes: 0,
    reclaimedBytes: 0,
    pendingErasures: 0,
  };
  /** It calls the methods of this log, which tests can replace. */
  readonly reader: PartitionReader = readerOf(this);
  readonly term = 1;
  lowestOffset = 0;
  erasures = 0;
  /** The address of the leader, which clients follow. `LogServer` sets its own. */
  rpcAddress = "127.0.0.1:1";
  /** Called before each proposal. Throw to reject it. */
  onPropose: (() => void) | undefined;
  readonly #options: MemoryCommitLogOptions;
  readonly #batches: Uint8Array[] = [];
  readonly #ends: number[] = [];
  readonly #listeners = new Set<() => void>();
  readonly #builder = new BatchBuilder();
  #packed: Proposal["answers"] = [];
  #proposals: Proposal[] = [];
  #scheduled = false;
  #nextOffset = 0;
  #producers = 0;
  /** Called while `offsetAtTime` is running. */
  duringSearch: (() => Promise<unknown>) | undefined;
  /** The number of reads from the disk, and of read barriers. */
  reads = 0;
  barriers = 0;

  constructor(options: MemoryCommitLogOptions = {}) {
    this.#options = options;
  }

  get highWatermark(): number {
    return this.#nextOffset;
  }

  /** The number of commit listeners. */
  get listeners(): number {
    return this.#listeners.size;
  }

  named(name: string): TopicState | undefined {
    return name === DEFAULT.name ? DEFAULT : undefined;
  }

  withId(id: number): TopicState | undefined {
    return id === DEFAULT.id ? DEFAULT : undefined;
  }

  partition({ topic, partition }: TopicPartition): PartitionReader | undefined {
    return topic === DEFAULT.name && partition === 0 ? this.reader : undefined;
  }

  countRecords(_of: unknown, from: number, to = Infinity): number {
    return Math.max(0, Math.min(to, this.#nextOffset) - from);
  }

  appendAll(): Promise<never> {
    return Promise.reject(new ProglogError("UNKNOWN_LOG", "this log has no topics"));
  }

  append(record: RecordInput, options: AppendOptions = {}): Promise<AppendAnswer> {
    return new Promise((resolve) => {
      this.#admit(options);
      try {
        checkRecord(record);
      } catch (caught) {
        throw refused(ProglogError.from(caught));
      }
      const timestampMs = record.timestampMs || this.#now();
      if (!this.#builder.add(record, timestampMs)) {
        this.#pack();
        this.#builder.add(record, timestampMs);
      }
      this.#packed.push({ resolve, timestampMs });
      this.#schedule();
    });
  }

  appendEach(records: readonly RecordInput[], options: AppendOptions): Promise<AppendOutcome[]> {
    const failed = (caught: unknown): ProglogError => ProglogError.from(caught);
    return Promise.all(records.map((record) => this.append(record, options).catch(failed)));
  }

  appendBatch(batch: Uint8Array, options: AppendOptions = {}): Promise<AppendAnswer> {
    return new Promise((resolve) => {
      this.#admit(options);
      try {
        validateBatch(batch, { inflate: inflateBounded });
      } catch (caught) {
        throw refused(ProglogError.from(caught));
      }
      this.#pack();
      this.#proposals.push({ batch, answers: [{ resolve, timestampMs: this.#now() }] });
      this.#schedule();
    });
  }

  createProducer(): Promise<ProducerIdentity> {
    this.#producers += 1;
    return Promise.resolve({ id: this.#producers, epoch: 0 });
  }

  /** Commits the proposed entries, and answers their appends. */
  commit(): void {
    this.#pack();
    const proposals = this.#proposals;
    this.#proposals = [];
    if (proposals.length === 0) return;
    for (const { batch, answers } of proposals) this.#store(batch, answers);
    for (const listener of this.#listeners) listener();
  }

  read(offset: number, maxBytes: number): Promise<readonly Uint8Array[]> {
    this.reads += 1;
    if (offset < this.lowestOffset || offset > this.#nextOffset) {
      return Promise.reject(new ProglogError("OFFSET_OUT_OF_RANGE", "not in this log"));
    }
    return new Promise((resolve) => {
      setImmediate(() => {
        resolve(this.#slice(offset, maxBytes));
      });
    });
  }

  readCached(offset: number, maxBytes: number): readonly Uint8Array[] | undefined {
    if (this.#options.cached === false || offset < this.lowestOffset) return undefined;
    return this.#slice(offset, maxBytes);
  }

  readBarrier(signal?: AbortSignal): Promise<void> {
    this.barriers += 1;
    signal?.throwIfAborted();
    return Promise.resolve();
  }

  async offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const batch = this.#batches.find((one) => readBatchHeader(one).maxTimestamp >= timestampMs);
    await this.duringSearch?.();
    return batch && readBatchHeader(batch).baseOffset;
  }

  onCommit(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  servers(): ServersInfo {
    const server = {
      id: "memory",
      rpcAddress: this.rpcAddress,
      httpAddress: "",
      isLeader: true,
      role: "voter",
      highWatermark: this.#nextOffset,
      fsyncRelaxed: true,
    } as const;
    return { clusterId: "memory", term: this.term, servers: [server] };
  }

  #now(): number {
    return (this.#options.now ?? Date.now)();
  }

  #admit({ to, expectedOffset }: AppendOptions): void {
    if (to !== undefined && this.partition(to) === undefined) throw unknownTopic(to.topic);
    this.onPropose?.();
    if (expectedOffset === undefined) return;
    const pending = this.#proposals.reduce((sum, { batch }) => sum + recordCount(batch), 0);
    const next = this.#nextOffset + pending + this.#packed.length;
    if (expectedOffset === next) return;
    throw refused(new ProglogError("OFFSET_MISMATCH", `the next offset is ${next}`));
  }

  #schedule(): void {
    if (this.#scheduled || this.#options.autoCommit === false) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      this.commit();
    });
  }

  #pack(): void {
    if (this.#packed.length === 0) return;
    this.#proposals.push({ batch: this.#builder.finish(), answers: this.#packed });
    this.#packed = [];
  }

  #store(batch: Uint8Array, answers: Proposal["answers"]): void {
    const baseOffset = this.#nextOffset;
    stampBatch(batch, baseOffset, this.term);
    this.#nextOffset = batchEndOffset(batch);
    this.#batches.push(batch);
    this.#ends.push(this.#nextOffset);
    const single = answers.length > 1;
    for (const [index, { resolve, timestampMs }] of answers.entries()) {
      resolve({
        baseOffset: baseOffset + index,
        recordCount: single ? 1 : recordCount(batch),
        term: this.term,
        timestampMs,
        duplicate: false,
      });
    }
  }

  #slice(offset: number, maxBytes: number): Uint8Array[] {
    let low = 0;
    let high = this.#ends.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#ends[middle] as number) <= offset) low = middle + 1;
      else high = middle;
    }
    const batches: Uint8Array[] = [];
    for (let bytes = 0; low < this.#batches.length && (bytes < maxBytes || bytes === 0); low++) {
      const batch = this.#batches[low] as Uint8Array;
      batches.push(batch);
      bytes += batch.length;
    }
    return batches;
  }
}

function readerOf(log: MemoryCommitLog): PartitionReader {
  return {
    topic: DEFAULT.name,
    topicId: DEFAULT.id,
    partition: 0,
    get lowestOffset() {
      return log.lowestOffset;
    },
    get highWatermark() {
      return log.highWatermark;
    },
    get stableOffset() {
      return log.highWatermark;
    },
    get erasures() {
      return log.erasures;
    },
    isErased: () => false,
    read: (offset, maxBytes) => log.read(offset, maxBytes),
    readCached: (offset, maxBytes) => log.readCached(offset, maxBytes),
    offsetAtTime: (timestampMs) => log.offsetAtTime(timestampMs),
    onCommit: (listener) => log.onCommit(listener),
  };
}

function recordCount(batch: Uint8Array): number {
  return readBatchHeader(batch).recordCount;
}

function refused(error: ProglogError): ProglogError {
  const { code, message, details } = error;
  return new ProglogError(code, message, { details, notAppended: true });
}
