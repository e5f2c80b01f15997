/**
 * Uniform access to all partitions of a log. The topic `default` has its own entry type and no row in `TopicTable`;
 * this module hides that difference from readers.
 */
import { DEFAULT_TOPIC, DEFAULT_TOPIC_ID, missingPartition } from "#base";
import type { TopicPartition, TopicState } from "#base";
import { DEFAULT_PARTITION } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import { Partition } from "../topics/topic-table.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import type { ReadBatchesOptions } from "./reader.ts";
import type { PartitionReads } from "./committed-partition.ts";
import type { FoundBatch } from "./found-batches.ts";

interface KnownTopic extends TopicState {
  /** These objects keep their identity for as long as the topic exists. */
  readonly partitions: readonly PartitionId[];
}

/** The `default` topic. Its `settings` are empty, because its retention settings are stored with the log start. */
const DEFAULT: KnownTopic = {
  id: DEFAULT_TOPIC_ID,
  name: DEFAULT_TOPIC,
  settings: {},
  partitionCount: 1,
  partitions: [DEFAULT_PARTITION],
};

export function topicNamed(table: TopicTable, name: string): KnownTopic | undefined {
  return name === DEFAULT.name ? DEFAULT : table.named(name);
}

export function topicWithId(table: TopicTable, id: number): KnownTopic | undefined {
  return id === DEFAULT.id ? DEFAULT : table.withId(id);
}

export function partitionNamed(table: TopicTable, of: TopicPartition): PartitionId | undefined {
  return topicNamed(table, of.topic)?.partitions[of.partition];
}

/** Like `partitionNamed`, but throws `UNKNOWN_LOG` if the partition does not exist. */
export function findPartition(table: TopicTable, of: TopicPartition): PartitionId {
  const found = partitionNamed(table, of);
  if (found !== undefined) return found;
  throw missingPartition(of, topicNamed(table, of.topic), table.names);
}

/** The committed records of a partition. The offset getters throw `UNKNOWN_LOG` once the topic has been deleted. */
export interface PartitionRecords extends PartitionReads, PartitionId {
  /**
   * Whether the partition has been compacted, or its cleanup policy allows compaction. If so, two reads of the same
   * offset can return different batches.
   */
  readonly isCompacted: boolean;
  /** One past the highest committed offset. */
  readonly highWatermark: number;
  /**
   * The last stable offset: the start of the oldest open transaction, but at least `lowestOffset`. Without an open
   * transaction, it is the high watermark.
   */
  readonly stableOffset: number;
  /** The offset after the last record that is neither aborted nor in an open transaction. */
  readonly visibleEnd?: number;
  /**
   * Whether the partition has ever had offsets without a visible record: a transaction marker, an aborted record or a
   * gap batch.
   */
  readonly hasHiddenOffsets?: boolean;
  /** Like `readBatches`, with the entry of each batch. The topic `default` lacks it. */
  readFound?(offset: number, options: ReadBatchesOptions): Promise<FoundBatch[]>;
  /** Calls back after each commit that changes the partition. Returns a function that unsubscribes. */
  onCommit(listener: () => void): () => void;
}

/** The subset of `Log` that `Partitions` uses. */
interface Source {
  readonly entries: { readonly syncedOffset: number };
  readonly committedTopics: CommittedTopics;
  readonly records: PartitionReads & { partition(partition: Partition): PartitionRecords };
}

/** The committed records of all partitions of a log. */
export class Partitions {
  readonly default: DefaultRecords;
  readonly #log: Source;

  /**
   * `defaultEnd` is the high watermark of `default`. It defaults to the synced offset, because without replicas every
   * durable record is committed.
   */
  constructor(log: Source, defaultEnd: () => number = () => log.entries.syncedOffset) {
    this.#log = log;
    this.default = new DefaultRecords(log.records, defaultEnd);
  }

  /**
   * Returns the committed records of a partition. `id` must be the object that `partitionNamed` returned: a plain
   * object with the same fields would select the `default` topic.
   */
  recordsOf(id: PartitionId): PartitionRecords {
    return id instanceof Partition ? this.#log.records.partition(id) : this.default;
  }

  /**
   * The number of records from the offset `from` up to `to` or the stable offset. Returns 0 for an unknown partition.
   */
  countRecords(id: PartitionId, from: number, to: number): number {
    if (id.topicId !== DEFAULT_TOPIC_ID) {
      return this.#log.committedTopics.records.count(id, from, to);
    }
    return Math.max(0, Math.min(to, this.default.highWatermark) - from);
  }

  /** Looks up a partition by topic name and partition number. Throws `UNKNOWN_LOG` if it does not exist. */
  find(of: TopicPartition, table: TopicTable = this.#log.committedTopics.table): PartitionRecords {
    return this.recordsOf(findPartition(table, of));
  }
}

class DefaultRecords implements PartitionRecords {
  readonly topicId: number = DEFAULT_TOPIC_ID;
  readonly partition: number = 0;
  readonly isCompacted: boolean = false;
  /** The `onCommit` listeners. This class never calls them: the replica does when it advances the high watermark. */
  readonly listeners: Set<() => void> = new Set<() => void>();
  readonly #log: PartitionReads;
  readonly #end: () => number;

  constructor(log: PartitionReads, end: () => number) {
    this.#log = log;
    this.#end = end;
  }

  get lowestOffset(): number {
    return Math.min(this.#log.lowestOffset, this.#end());
  }

  get highWatermark(): number {
    return this.#end();
  }

  /** Always the high watermark, because transactions cannot write to `default`. */
  get stableOffset(): number {
    return this.#end();
  }

  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined {
    return this.#log.readCached(offset, options);
  }

  readBatches(offset: number, options: ReadBatchesOptions): Promise<Uint8Array[]> {
    return this.#log.readBatches(offset, options);
  }

  async offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const offset = await this.#log.offsetAtTime(timestampMs);
    return offset === undefined || offset >= this.#end() ? undefined : offset;
  }

  onCommit(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => {
      this.listeners.delete(listener);
    };
  }
}
