import { hasCompactPolicy, ProglogError, splitBatches, unknownTopic, withFields } from "#base";
import type { PartitionId } from "../format/topic-entry.ts";
import { SegmentChanged } from "../segment/segment-changed.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import { withoutErased } from "../topics/erasures.ts";
import type { Partition } from "../topics/topic-table.ts";
import { readTwice } from "./reader.ts";
import type { ReadBatchesOptions, TimedReadOptions } from "./reader.ts";
import type { TailCache } from "./tail-cache.ts";
import { missingCopy, perhapsCompacted } from "./awaited.ts";
import type { BatchFinder } from "./batch-finder.ts";
import type { FoundBatch, PartitionShape } from "./found-batches.ts";
import { isUntracked } from "./transaction-filter.ts";

/**
 * The maximum number of attempts for one read. A read restarts if compaction replaces the partition's compacted copy
 * during the read. Only a replica that is catching up applies compactions fast enough to reach this limit.
 */
const ROUTES_MAX = 8;

/** The records of one partition. `LogRecords` has the same methods for `default`. */
export interface PartitionReads {
  /** The first readable offset. */
  readonly lowestOffset: number;
  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined;
  readBatches(offset: number, options: TimedReadOptions): Promise<Uint8Array[]>;
  offsetAtTime(timestampMs: number): Promise<number | undefined>;
}

/**
 * Reads the committed records of a topic partition. After compaction, the older offsets are read from the compacted
 * copy, and the newer offsets from the partition itself. A single read uses only one of these two sources. Throws
 * `UNKNOWN_LOG` once the topic has been deleted.
 */
export class CommittedPartition implements PartitionReads, PartitionId {
  readonly topicId: number;
  readonly partition: number;
  readonly #name: string;
  readonly #topics: CommittedTopics;
  readonly #tail: TailCache;
  readonly #finder: BatchFinder;

  constructor(
    { topicId, partition, topic }: Partition,
    topics: CommittedTopics,
    tail: TailCache,
    finder: BatchFinder,
  ) {
    this.topicId = topicId;
    this.partition = partition;
    this.#name = topic.name;
    this.#topics = topics;
    this.#tail = tail;
    this.#finder = finder;
  }

  /** Whether the topic still exists. */
  get exists(): boolean {
    return this.#topics.table.partition(this) !== undefined;
  }

  get isCompacted(): boolean {
    const state = this.#topics.table.partition(this);
    if (state === undefined) return false;
    return state.copy !== undefined || hasCompactPolicy(state.topic.settings);
  }

  get lowestOffset(): number {
    return this.#topics.lowestOffsetOf(this.#state);
  }

  /**
   * The first offset that is read from the partition itself. Any readable offsets below it are in the compacted copy.
   */
  get ownLowestOffset(): number {
    return Math.max(this.#state.ownLowestOffset, this.lowestOffset);
  }

  /** One past the highest committed offset. */
  get highWatermark(): number {
    return this.#state.nextOffset;
  }

  get stableOffset(): number {
    return Math.max(this.#state.stableOffset, this.lowestOffset);
  }

  get hasHiddenOffsets(): boolean {
    return this.#state.hasHiddenOffsets;
  }

  get visibleEnd(): number {
    return this.#state.visibleEnd;
  }

  readCached(offset: number, options: ReadBatchesOptions): Uint8Array[] | undefined {
    const { table } = this.#topics;
    // The partition is not in the table until its creation is committed. Until then, its lowest offset is 0.
    if (offset < (table.partition(this)?.ownLowestOffset ?? 0)) return undefined;
    const { maxBytes, limitOffset, isolation } = this.#belowOpen(options);
    if (offset >= limitOffset) return [];
    const batches = this.#tail.read(offset, limitOffset, maxBytes, this, isolation);
    if (!table.isIncomplete || isolation === "uncommitted") return batches;
    return batches?.some((batch) => isUntracked(batch, table)) === true ? undefined : batches;
  }

  /**
   * Reads whole batches, starting with the batch that contains `offset`. A lagging replica may be missing the records
   * because it has not received their compacted copy yet. The read then throws an error for which `awaitsCopy` is true.
   */
  async readBatches(offset: number, options: TimedReadOptions): Promise<Uint8Array[]> {
    if (offset >= options.limitOffset) return [];
    const cached = this.readCached(offset, options);
    if (cached !== undefined) return cached;
    return this.#routed(offset, this.#belowOpen(options), (found, id) =>
      this.#visible(id, found, options),
    );
  }

  /** Like `readBatches`, but includes each batch's offsets, time and original size. Bypasses the tail cache. */
  async readFound(offset: number, options: TimedReadOptions): Promise<FoundBatch[]> {
    if (offset >= options.limitOffset) return [];
    return this.#routed(offset, this.#belowOpen(options), async (found, id) => {
      const batches = await this.#visible(id, found, options);
      return batches.map((batch, at) => ({ ...(found[at] as FoundBatch), batch }));
    });
  }

  async #visible(
    id: PartitionId,
    found: readonly FoundBatch[],
    { isolation, joinsBatches }: TimedReadOptions,
  ): Promise<Uint8Array[]> {
    const { table } = this.#topics;
    const batches = await this.#finder.visible(id, found, isolation, this.#topics);
    const { erasures } = table;
    const range = { from: found[0]?.from ?? 0, to: found.at(-1)?.to ?? 0 };
    const mustSplit = joinsBatches === true && erasures.within(this, range).length > 0;
    return withoutErased(this, mustSplit ? batches.flatMap(splitBatches) : batches, erasures);
  }

  /** Lowers `limitOffset` to the first offset of the oldest open transaction, unless the isolation is `uncommitted`. */
  #belowOpen(options: TimedReadOptions): TimedReadOptions {
    const { limitOffset, isolation } = options;
    if (isolation === "uncommitted") return options;
    const first = this.#topics.table.transactions.firstOpenOffset(this) ?? limitOffset;
    return first >= limitOffset ? options : withFields(options, { limitOffset: first });
  }

  /**
   * The first offset of the first batch appended at or after a time. Batches are ordered by append time, so a binary
   * search over the offsets finds it. In a compacted copy, the result can be one batch too early.
   */
  async offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const limitOffset = this.highWatermark;
    let low = this.lowestOffset;
    let high = limitOffset;
    const around = this.#finder.offsetsAround(this, timestampMs);
    if (around !== undefined) {
      const { from, to } = await around;
      // Never exclude the offsets of the compacted copy from the search. Its batches keep their original timestamps but
      // were written later, so a timestamp does not identify the segment that stores them.
      if (from > this.ownLowestOffset) low = from;
      high = Math.min(high, Math.max(to, this.ownLowestOffset));
    }
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const found = await this.#routed(middle, { maxBytes: 1, limitOffset }, ([first]) => first);
      if (found === undefined) break;
      if (found.appendedAt < timestampMs) low = found.to;
      else high = Math.max(low, Math.min(found.from, middle));
    }
    return low < limitOffset ? Math.max(low, this.lowestOffset) : undefined;
  }

  /** Calls back after each commit that changes the partition, and when it is deleted. */
  onCommit(listener: () => void): () => void {
    return this.#topics.watch(this, listener);
  }

  /**
   * Reads from the compacted copy if that covers `offset`, otherwise from the partition itself, and passes the batches
   * to `take`. Restarts if compaction switches to a new copy that covers `offset` during the read, because the old
   * batches or their abort markers may no longer be on the disk.
   */
  async #routed<T>(
    offset: number,
    options: TimedReadOptions,
    take: (found: readonly FoundBatch[], id: PartitionId) => T | Promise<T>,
  ): Promise<T> {
    for (let routes = 0; routes < ROUTES_MAX; routes++) {
      const copy = this.#copyWith(offset);
      const id = copy ?? this;
      const state = this.#state;
      const limitOffset = Math.min(options.limitOffset, copy?.nextOffset ?? Infinity);
      const { maxBytes, isDue, lastBatchBytes, companions, joinsBatches } = options;
      const shape = this.#shape;
      const limited = {
        maxBytes,
        limitOffset,
        isDue,
        lastBatchBytes,
        companions,
        joinsBatches,
        shape,
      };
      const read = async (): Promise<T> => take(await this.#finder.read(id, offset, limited), id);
      const hasMoved = (): boolean => this.#copyWith(offset)?.topicId !== copy?.topicId;
      try {
        const result = await readTwice(offset, () => this.lowestOffset, read);
        if (!hasMoved()) return result;
      } catch (error) {
        if (!(error instanceof ProglogError)) throw error;
        // If the offset is now at or above the high watermark, the records were truncated, not damaged.
        if (error.code === "DATA_LOSS" && offset >= this.highWatermark) throw new SegmentChanged();
        if (!hasMoved() && state === this.#state) throw this.#markedIfBehind(error, offset);
      }
    }
    const message = `the topic "${this.#name}" was compacted or truncated ${ROUTES_MAX} times during one read: try again`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  get #shape(): PartitionShape | undefined {
    const state = this.#topics.table.partition(this);
    if (state === undefined) return undefined;
    const { appendedBytes, nextOffset, topic } = state;
    return {
      recordBytes: appendedBytes / Math.max(1, nextOffset),
      partitionCount: topic.partitionCount,
    };
  }

  #copyWith(offset: number): Partition | undefined {
    const state = this.#topics.table.partition(this);
    return state?.copy !== undefined && offset < state.ownLowestOffset ? state.copy : undefined;
  }

  /**
   * Marks an `OFFSET_OUT_OF_RANGE` error for a retry (see `awaitsCopy`) if replication lag may have caused it.
   *
   * A replica that is catching up does not receive records that the other replicas have already removed, although its
   * own topic table still lists their offsets. If compaction removed them, some survive in a compacted copy, and a
   * reader that skipped ahead would miss those. Topics without compaction are treated alike, because an entry that has
   * not arrived yet may change their policy to `compact`.
   */
  #markedIfBehind(error: ProglogError, offset: number): ProglogError {
    if (error.code !== "OFFSET_OUT_OF_RANGE" || offset < this.lowestOffset) return error;
    if (!this.isCompacted) return perhapsCompacted(error);
    return missingCopy(offset, Math.max(offset + 1, Number(error.details["lowest"] ?? 0)));
  }

  get #state(): Partition {
    const state = this.#topics.table.partition(this);
    if (state === undefined) throw unknownTopic(this.#name);
    return state;
  }
}
