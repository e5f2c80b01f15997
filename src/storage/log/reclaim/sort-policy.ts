/**
 * Sorting writes a segment a second time, so it must save readers a lot of work. It pays off if partitions have small
 * batches that are far apart, and that are retained long enough to be read.
 */
import { keepsUnfinished, ProglogError, retentionOf, SORTED_LEVEL } from "#base";
import { isDiskError } from "../disk/disk-errors.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRow } from "../topics/table-layout.ts";
import { CommittedLevel } from "./committed-level.ts";

/** The number of index rows sampled per partition to decide whether sorting pays off. */
const ROWS_MAX = 1_024;

/** A partition's records in one segment: their first offset, count and size. */
interface Share extends PartitionId {
  readonly from: number;
  readonly records: number;
  readonly bytes: number;
}

export class SortPolicy {
  readonly #deps: LogParts;
  readonly #level: CommittedLevel;
  /** Cached results of `isWorth` for sealed segments. */
  readonly #verdicts = new WeakMap<Segment, { readonly generation: number; isWorth: boolean }>();
  /**
   * The segments whose cached `isWorth` result must be re-evaluated later. The result assumed that their records are
   * short-lived, because consumer groups would soon finish processing them.
   */
  readonly #provisional = new WeakSet<Segment>();

  constructor(deps: LogParts) {
    this.#deps = deps;
    this.#level = new CommittedLevel(deps, SORTED_LEVEL);
  }

  /** Whether the committed feature level allows sorted segments and packs. */
  get isAllowed(): boolean {
    return this.#level.isReached;
  }

  noteCommit(): void {
    this.#level.look();
  }

  /**
   * The minimum size of a segment that is worth sorting. Readers scan a smaller segment in one step, so sorting would
   * not speed them up.
   */
  get segmentBytesMin(): number {
    return this.#deps.options.sortedChunkBytes * limits.sortedSegmentFractionMin;
  }

  /**
   * Decides whether a new file with these segments' entries should be sorted by partition. Returns the chunk size to
   * sort with, or undefined to leave the file unsorted.
   */
  async chunkBytesFor(segments: readonly Segment[]): Promise<number | undefined> {
    if (!this.isAllowed) return undefined;
    const { sortedChunkBytes } = this.#deps.options;
    try {
      for (const each of segments) {
        if (each.isSorted || (await this.isWorth(each))) return sortedChunkBytes;
      }
      return undefined;
    } catch (error) {
      // The error most likely means that a concurrent sort has just replaced the file. Choose the sorted format, rather
      // than fail the erasure or upload that called this method.
      if (!(error instanceof ProglogError) && !isDiskError(error)) throw error;
      return sortedChunkBytes;
    }
  }

  /** A precheck for `isWorth` that reads no file. False means that the segment is known not to be worth sorting. */
  mayBeWorth(segment: Segment): boolean {
    if (segment.sizeBytes < this.segmentBytesMin || segment.needsFile) return false;
    if (this.#provisional.has(segment)) this.#expireVerdict(segment);
    const known = this.#verdicts.get(segment);
    return known?.generation !== segment.generation || known.isWorth;
  }

  /**
   * Whether the segment is worth sorting. To decide, this reads part of the segment's index and the topic table
   * snapshots at its start and end, but no entries.
   */
  async isWorth(segment: Segment): Promise<boolean> {
    const { generation } = segment;
    if (!this.mayBeWorth(segment)) return false;
    if (this.#verdicts.get(segment)?.generation === generation) return true;
    const isSealed = segment !== this.#deps.segments.active;
    const isWorth = await segment.reading(() => this.#judge(segment));
    if (isSealed) this.#verdicts.set(segment, { generation, isWorth });
    return isWorth;
  }

  #expireVerdict(segment: Segment): void {
    const ageMs = this.#deps.options.clock.now() - segment.end.appendedAt;
    if (ageMs < limits.sortedLifetimeMsMin) return;
    this.#provisional.delete(segment);
    this.#verdicts.delete(segment);
  }

  async #judge(segment: Segment): Promise<boolean> {
    const { sizeBytes } = segment;
    const chunks = Math.ceil(sizeBytes / this.#deps.options.sortedChunkBytes);
    let missingRows = sizeBytes / limits.sortedBytesPerGatheredBatchMax;
    for (const share of await this.#sharesOf(segment)) {
      if (share.records < limits.sortedBatchesPerChunkMin || this.#expiresSoon(share, segment)) {
        continue;
      }
      const rows = await segment.partRows(share, share.from, ROWS_MAX);
      const first = rows[0];
      const last = rows.at(-1);
      if (first === undefined || last === undefined) continue;
      const steps = rows.length - 1;
      const spacing = steps === 0 ? sizeBytes : (last.position - first.position) / steps;
      const records = steps === 0 ? share.records : (last.offset - first.offset) / steps;
      const ownBytes = (records * share.bytes) / share.records;
      const isScattered =
        ownBytes <= limits.sortedBatchBytesMax &&
        ownBytes * limits.sortedSpacingRatioMin <= spacing &&
        share.records >= limits.sortedBatchesPerChunkMin * chunks &&
        (steps === 0 || spacing * limits.sortedBatchesPerChunkMin <= sizeBytes / chunks);
      if (isScattered) missingRows -= Math.max(rows.length, share.records / records);
      if (missingRows <= 0) break;
    }
    if (!segment.isCold) this.#deps.segments.markIndexesUsed(segment);
    return missingRows <= 0;
  }

  /**
   * Returns the record count and size that each partition appended within the segment, omitting partitions that
   * appended nothing. The result is empty if the topic table snapshot at the segment's start or end is damaged.
   */
  async #sharesOf(segment: Segment): Promise<Iterable<Share>> {
    const { segments, committed } = this.#deps;
    const next = segments.after(segment);
    const before = await segment.topicsBefore();
    const after = await next?.topicsBefore();
    if (before === undefined || (next !== undefined && after === undefined)) return [];
    const rows: Iterable<PartitionId & TopicRow> =
      after === undefined
        ? [...committed.table.all].flatMap(({ partitions }) => partitions)
        : Array.from({ length: after.count }, (_, at) => after.at(at));
    return [...rows].flatMap(({ topicId, partition, nextOffset, appendedBytes }) => {
      const start = before.find({ topicId, partition }) ?? { nextOffset: 0, appendedBytes: 0 };
      const records = nextOffset - start.nextOffset;
      const bytes = appendedBytes - start.appendedBytes;
      return records > 0 ? [{ topicId, partition, from: start.nextOffset, records, bytes }] : [];
    });
  }

  #expiresSoon(share: Share, segment: Segment): boolean {
    const { committed, options } = this.#deps;
    const partition = committed.table.partition(share);
    if (partition === undefined || partition.ownLowestOffset >= share.from + share.records) {
      return true;
    }
    const { retentionMs, retentionBytes } = retentionOf(partition.topic.settings);
    const ageMs = Math.max(0, options.clock.now() - segment.end.appendedAt);
    if (keepsUnfinished(partition.topic.settings)) {
      // This topic retains records until its consumer groups finish them. If they are still unfinished at this age,
      // assume that they will stay long enough for sorting to pay off.
      if (ageMs >= limits.sortedLifetimeMsMin) return false;
      this.#provisional.add(segment);
    }
    const leftMs = retentionMs - ageMs;
    return (
      (retentionMs >= 0 && leftMs < limits.sortedLifetimeMsMin) ||
      (retentionBytes >= 0 && retentionBytes < limits.sortedLifetimeSegmentsMin * share.bytes)
    );
  }
}
