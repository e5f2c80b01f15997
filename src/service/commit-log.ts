import type { Offsets } from "../api/index.ts";
import type {
  AppendAnswer,
  AppendedBatch,
  AppendOptions,
  AppendOrigin,
  ProducerIdentity,
  ReclaimStatus,
  RecordInput,
  ServersInfo,
  TargetedBatch,
  TopicPartition,
  TopicSettings,
} from "../base/index.ts";

/** A topic, as `ClusterLog` has it. */
export interface TopicState {
  /** The index of the entry that created it. */
  readonly id: number;
  readonly name: string;
  readonly settings: TopicSettings;
  readonly partitions: readonly {
    readonly lowestOffset: number;
    readonly nextOffset: number;
    readonly appendedBytes: number;
    readonly removedBytes: number;
  }[];
}

/** The log of a cluster, which has topics. */
export type ClusterCommitLog = Required<Omit<CommitLog, "topicEpoch">>;

/**
 * One partition as the services need it. `ClusterLog` implements it for `default`, `PartitionLog` for
 * other topics; the agent connects them.
 */
export interface CommitLog {
  /** The topic's name. Requests for `default` may leave it empty. */
  readonly name: string;
  /** Later topics with the same name have a higher one; undefined for `default`. */
  readonly topicEpoch?: number | undefined;

  /**
   * Appends one record; resolves when it is committed. Rejects with `notAppended` if the record was
   * rejected before anything was written.
   */
  append(record: RecordInput, options: AppendOptions): Promise<AppendAnswer>;

  /**
   * Appends one RecordBatch (magic 2) and validates it. The log takes ownership of the array and
   * writes base offset and leader epoch into it, so the caller must not use it again.
   */
  appendBatch(batch: Uint8Array, options: AppendOptions): Promise<AppendAnswer>;

  /** The producer belongs to the subject of `origin`; without one, every subject may use it. */
  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity>;

  /** The first offset that can be read. */
  readonly lowestOffset: number;
  /** One past the highest committed offset. */
  readonly highWatermark: number;

  /**
   * Whole batches of committed records from `offset` on: about `maxBytes`, but at least one batch.
   * The first may begin before `offset`. Empty if `offset` equals the high watermark. The arrays
   * are shared and must not be modified. Rejects with `OFFSET_OUT_OF_RANGE` below the lowest offset
   * and above the high watermark, and with `DATA_LOSS` if the stored records are damaged.
   */
  read(offset: number, maxBytes: number, signal?: AbortSignal): Promise<readonly Uint8Array[]>;

  /** Another number after each erasure of records. Batches that were read before may have them. */
  readonly erasures?: number;

  /** The same from memory; undefined if the disk would have to be read. Never throws. */
  readCached(offset: number, maxBytes: number): readonly Uint8Array[] | undefined;

  /**
   * Resolves when this replica has everything that was committed before the call (ReadIndex,
   * section 6.4 of the Raft dissertation). The high watermark then includes it.
   */
  readBarrier(signal?: AbortSignal): Promise<void>;

  /** The first offset appended at or after a time (ms since 1970); undefined if there is none. */
  offsetAtTime(timestampMs: number, signal?: AbortSignal): Promise<number | undefined>;

  /**
   * Calls back after each increase of the high watermark. Returns a function that unsubscribes. The
   * listener must not throw.
   */
  onCommit(listener: () => void): () => void;

  servers(): ServersInfo;

  // Absent in a partition, and in a log that has only `default`.

  /**
   * The log of a topic's partition; undefined if this server does not know it, or not yet. The same
   * object as long as the topic exists.
   */
  partition?(to: TopicPartition): CommitLog | undefined;

  /** The committed topics besides `default`, in the order of their creation. */
  topics?(): Iterable<TopicState>;

  /** One of them, by its `id`. */
  topicWithId?(id: number): TopicState | undefined;

  /** The removed records on this server's disk. */
  readonly reclaimStatus?: ReclaimStatus;

  /**
   * Appends batches to several partitions of topics, all or none. Resolves with their offsets in the
   * same order.
   */
  appendAll?(
    batches: readonly TargetedBatch[],
    options: Pick<AppendOptions, "origin" | "signal" | "span">,
  ): Promise<readonly AppendedBatch[]>;
}

/**
 * The lowest and the next offset, and the first one appended at or after a time. If there is none,
 * `next` is the end of the log before the search: records appended during the search are also newer
 * than the time, and a client that continues from `next` must get them.
 */
export async function offsetsSince(
  log: CommitLog,
  timestampMs: number,
  signal?: AbortSignal,
): Promise<Offsets> {
  const end = log.highWatermark;
  const atTimestamp = await log.offsetAtTime(timestampMs, signal);
  const next = atTimestamp === undefined ? end : log.highWatermark;
  return { lowest: log.lowestOffset, next, atTimestamp };
}
