/**
 * Implements `agent.commitLog`, the public API through which an application that embeds the server accesses topics. The
 * server itself uses `Topics`.
 */
import { DEFAULT_TARGET, topicEpochOf, withFetches } from "#base";
import type {
  AppendResponse,
  AppendedBatch,
  AppendOptions,
  AppendOrigin,
  ProducerIdentity,
  ReclaimStatus,
  RecordInput,
  ServersInfo,
  TargetedBatch,
  TopicPartition,
} from "#base";
import { findPartition } from "#server/service";
import type { ListedTopic, PartitionReader, Topics } from "#server/service";

type Reads = Pick<PartitionReader, "lowestOffset" | "highWatermark" | "offsetAtTime" | "onCommit">;
type Calls = Pick<Topics, "append" | "appendBatch" | "createProducer" | "readBarrier" | "servers">;
type CommittedTopic = Omit<ListedTopic, "partitionCount">;

/** Appends to and reads from one partition. */
export interface CommitLog
  extends Reads, Calls, Partial<Pick<Topics, "appendAll" | "reclaimStatus">> {
  /** The topic's name. */
  readonly name: string;
  /** Increases when a topic is recreated with the same name; undefined for `default`. */
  readonly topicEpoch?: number | undefined;
  /**
   * A counter that changes whenever records are erased. If it has changed since a batch was read, that batch may still
   * contain content that is now erased.
   */
  readonly erasures?: number;
  /** Reads return nothing from this offset on. It is below the high watermark while a transaction is open. */
  readonly stableOffset?: number;
  /**
   * Reads whole batches from `offset` on: about `maxBytes`, but at least one. The first may begin before `offset`, and
   * the arrays must not be modified. Aborted records and transaction markers appear as batches without records. Rejects
   * with `OFFSET_OUT_OF_RANGE` and `DATA_LOSS`.
   */
  read(offset: number, maxBytes: number, signal?: AbortSignal): Promise<readonly Uint8Array[]>;
  /** Like `read`, but from memory; undefined if the disk would have to be read. */
  readCached(offset: number, maxBytes: number): readonly Uint8Array[] | undefined;
  /**
   * Looks up a partition of a topic other than `default`; undefined if this server does not know it (yet). Returns the
   * same object for as long as the topic exists.
   */
  partition?(to: TopicPartition): CommitLog | undefined;
  /** The committed topics other than `default`, in creation order. */
  topics?(): Iterable<CommittedTopic>;
  /** Looks up a topic of `topics` by its `id`. */
  topicWithId?(id: number): CommittedTopic | undefined;
}

/** The `CommitLog` of the `default` topic. It also has the optional methods that give access to other topics. */
export type ClusterCommitLog = Required<Omit<CommitLog, "topicEpoch">>;

class PartitionLog implements CommitLog {
  readonly name: string;
  readonly #topics: Topics;
  readonly #reader: PartitionReader;

  constructor(topics: Topics, reader: PartitionReader) {
    this.name = reader.topic;
    this.#topics = topics;
    this.#reader = reader;
  }

  get topicEpoch(): number | undefined {
    return topicEpochOf(this.#reader.topicId);
  }

  get lowestOffset(): number {
    return this.#reader.lowestOffset;
  }

  get highWatermark(): number {
    return this.#reader.highWatermark;
  }

  get stableOffset(): number {
    return this.#reader.stableOffset;
  }

  get erasures(): number {
    return this.#reader.erasures;
  }

  append(record: RecordInput, options: AppendOptions = {}): Promise<AppendResponse> {
    return this.#topics.append(record, this.#targeted(options));
  }

  appendBatch(batch: Uint8Array, options: AppendOptions = {}): Promise<AppendResponse> {
    return this.#topics.appendBatch(batch, this.#targeted(options));
  }

  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity> {
    return this.#topics.createProducer(name, signal, origin);
  }

  read(offset: number, maxBytes: number, signal?: AbortSignal): Promise<readonly Uint8Array[]> {
    return withFetches(() => this.#reader.read(offset, maxBytes, signal), "", signal);
  }

  readCached(offset: number, maxBytes: number): readonly Uint8Array[] | undefined {
    return this.#reader.readCached(offset, maxBytes);
  }

  readBarrier(signal?: AbortSignal): Promise<void> {
    return this.#topics.readBarrier(signal);
  }

  offsetAtTime(timestampMs: number, signal?: AbortSignal): Promise<number | undefined> {
    return withFetches(() => this.#reader.offsetAtTime(timestampMs, signal), "", signal);
  }

  onCommit(listener: () => void): () => void {
    return this.#reader.onCommit(listener);
  }

  servers(): ServersInfo {
    return this.#topics.servers();
  }

  /**
   * Directs an append to this object's partition, overriding `options.to`. The exception is the `default` topic's
   * object, through which callers can append to any partition by setting `options.to`.
   */
  #targeted(options: AppendOptions): AppendOptions {
    return this.topicEpoch === undefined ? options : { ...options, to: this.#reader };
  }
}

export class AgentCommitLog extends PartitionLog implements ClusterCommitLog {
  readonly #topics: Topics;
  readonly #partitions = new WeakMap<PartitionReader, PartitionLog>();

  constructor(topics: Topics) {
    super(topics, findPartition(topics, DEFAULT_TARGET));
    this.#topics = topics;
  }

  partition(to: TopicPartition): CommitLog | undefined {
    const reader = this.#topics.partition(to);
    if (reader === undefined || topicEpochOf(reader.topicId) === undefined) return undefined;
    const log = this.#partitions.get(reader) ?? new PartitionLog(this.#topics, reader);
    this.#partitions.set(reader, log);
    return log;
  }

  topics(): Iterable<CommittedTopic> {
    return this.#topics.listed.all;
  }

  topicWithId(id: number): CommittedTopic | undefined {
    return this.#topics.listed.withId(id);
  }

  get reclaimStatus(): ReclaimStatus {
    return this.#topics.reclaimStatus;
  }

  appendAll(
    batches: readonly TargetedBatch[],
    options: Parameters<Topics["appendAll"]>[1] = {},
  ): Promise<readonly AppendedBatch[]> {
    return this.#topics.appendAll(batches, options);
  }
}
