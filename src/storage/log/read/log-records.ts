import type { Entry } from "#base";
import { DEFAULT_PARTITION } from "../format/topic-entry.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import { withoutErased } from "../topics/erasures.ts";
import type { Partition } from "../topics/topic-table.ts";
import type { BatchFinder } from "./batch-finder.ts";
import { CommittedPartition, type PartitionReads } from "./committed-partition.ts";
import { type ReadBatchesOptions, type Reader, readTwice } from "./reader.ts";
import type { TailCache } from "./tail-cache.ts";
import type { VisibleStart } from "./visible-start.ts";

export interface LogRecordsDeps {
  readonly start: VisibleStart;
  readonly committed: CommittedTopics;
  readonly tail: TailCache;
  /** Unlike those in `LogParts`, this `reader` and `finder` can read cold segments from the archive. */
  readonly reader: Reader;
  readonly finder: BatchFinder;
}

/** Implements `log.records`, which reads the `default` topic by offset. To read other topics, call `partition`. */
export class LogRecords implements PartitionReads {
  readonly #start: VisibleStart;
  readonly #committed: CommittedTopics;
  readonly #tail: TailCache;
  readonly #reader: Reader;
  readonly #finder: BatchFinder;

  constructor(deps: LogRecordsDeps) {
    this.#start = deps.start;
    this.#committed = deps.committed;
    this.#tail = deps.tail;
    this.#reader = deps.reader;
    this.#finder = deps.finder;
  }

  /** The committed records of a partition. */
  partition(partition: Partition): CommittedPartition {
    return new CommittedPartition(partition, this.#committed, this.#tail, this.#finder);
  }

  /** The first readable offset. */
  get lowestOffset(): number {
    return this.#start.lowestOffset;
  }

  /** Returns batches from memory, or undefined if a disk read is needed. */
  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined {
    return this.#tail.read(offset, options.limitOffset, options.maxBytes);
  }

  /**
   * Returns the whole batches that contain records in `[offset, limitOffset)`, so the first batch may start before
   * `offset`. Throws `OFFSET_OUT_OF_RANGE` if `offset` is below the lowest offset, and `DATA_LOSS` if the data is
   * damaged. Like every record read, it throws `ColdRead` if the records must first be downloaded from the archive.
   */
  async readBatches(offset: number, options: ReadBatchesOptions): Promise<Uint8Array[]> {
    const read = async (): Promise<Uint8Array[]> =>
      offset >= options.limitOffset
        ? []
        : (this.readCached(offset, options) ?? this.#reader.batches(offset, options));
    const batches = await this.#retried(offset, read);
    const id = { ...DEFAULT_PARTITION, lowestOffset: this.lowestOffset };
    return withoutErased(id, batches, this.#committed.table.erasures);
  }

  /** The entry with the record at `offset`; undefined after the end of the log. */
  async entryAt(offset: number): Promise<Entry | undefined> {
    return this.#retried(offset, () => this.#reader.entryAt(offset));
  }

  /**
   * The first offset of the first batch appended at or after a time; undefined if there is none.
   */
  async offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const found = await this.#reader.offsetAtTime(timestampMs, this.lowestOffset);
    return found === undefined ? undefined : Math.max(found, this.lowestOffset);
  }

  #retried<T>(offset: number, read: () => Promise<T>): Promise<T> {
    return readTwice(offset, () => this.lowestOffset, read);
  }
}
