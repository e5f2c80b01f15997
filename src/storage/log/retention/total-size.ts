/**
 * Computes how many bytes each segment contributes to the size that the total size limit applies to. Removed records
 * that are still stored are normally excluded, so that they do not cause live records to be deleted. They are included
 * if they will keep occupying space, that is, if they are in a local segment that `Reclaim` will not rewrite.
 *
 * The computation is stateless, so a leader that has just started or joined gets the same result. Each `.side` file
 * stores how many bytes each partition had received by the start of its segment. Comparing two such files therefore
 * gives the live bytes of all segments between them, without reading those segments.
 */
import { BATCH_OVERHEAD_BYTES } from "#base";
import type { Control } from "../format/control-entries.ts";
import { ENTRY_HEADER_BYTES } from "../format/entry.ts";
import * as limits from "../limits.ts";
import type { VisibleStart } from "../read/visible-start.ts";
import { fractionBelow, sumBetween } from "../reclaim/removed-bytes.ts";
import { FENCES_BYTES_MAX, sizesOf } from "../segment/segment-sizes.ts";
import type { Segment } from "../segment/segment.ts";
import { TopicRows } from "../segment/side-search.ts";
import type { TopicTable } from "../topics/topic-table.ts";

/**
 * Each step of the search divides its segments into at most this many *spans* (groups of consecutive segments).
 * Measuring a span costs one `.side` file read.
 */
const SPANS_MAX = 32;
/**
 * Measuring a span compares one topic table row per partition. With many partitions, a search step uses fewer spans, so
 * that it compares only about this many rows in total.
 */
const STEP_ROWS_MAX = 100_000;
/**
 * The worst-case ratio of file size to batch size. It occurs when each batch has the minimum size, and is stored with
 * its own entry header and fences.
 */
const FRAMED_RATIO_MAX = 1 + (ENTRY_HEADER_BYTES + FENCES_BYTES_MAX) / BATCH_OVERHEAD_BYTES;

const NO_ROWS = new TopicRows(new Uint8Array(0));

export type SizedSegment = Pick<
  Segment,
  "head" | "end" | "sizeBytes" | "defaultBytes" | "isCold" | "damage" | "topicsBefore"
>;

export interface SizedLog {
  readonly control: Control;
  readonly start: Pick<VisibleStart, "lowestOffset">;
  /** The topic table, including uncommitted entries. */
  readonly topics: Pick<TopicTable, "encode">;
  readonly space: { readonly freeBytes: number };
}

/** A segment boundary: the segment's array index, and the topic table as of the start of that segment. */
interface Border {
  readonly at: number;
  readonly rows: TopicRows;
}

/** A single search for the segments that fit into the total size limit. */
export class TotalSize {
  readonly #segments: readonly SizedSegment[];
  readonly #log: SizedLog;
  readonly #table: TopicTable;
  /** The running total of bytes appended to named topics, as of the end of the last segment. */
  readonly #endTopicBytes: number;
  #leftBytes = 0;

  /** `table` is the topic table as of the commit index. */
  constructor(segments: readonly SizedSegment[], log: SizedLog, table: TopicTable) {
    this.#segments = segments;
    this.#log = log;
    this.#table = table;
    this.#endTopicBytes = log.control.topicBytes ?? 0;
  }

  /** Returns the lowest array index, at least `from`, such that the segments from there on fit into `bytesMax`. */
  async firstFitting(from: number, bytesMax: number): Promise<number> {
    const end = this.#segments.length;
    if (this.#fileBytes(from, end) <= bytesMax) return from;
    this.#leftBytes = bytesMax;
    const last = { at: end, rows: new TopicRows(this.#log.topics.encode()) };
    // If the `.side` file at `from` is unreadable, start from an empty topic table. This overestimates the size,
    // because live records before `from` are then counted too.
    const first = (await this.#borderAt(from)) ?? { at: from, rows: NO_ROWS };
    return (await this.#search(first, last)) ?? from;
  }

  /**
   * Goes through the spans from newest to oldest, and subtracts the size of each from the budget, `#leftBytes`. A span
   * that exceeds the budget is searched recursively. Returns the array index of the first segment to keep, or undefined
   * if all spans fit.
   */
  async #search(first: Border, last: Border): Promise<number | undefined> {
    let end = last;
    for (const at of [...this.#divide(first.at, last.at), first.at]) {
      const start = at === first.at ? first : await this.#innerBorder(at, end.at);
      if (start === undefined) continue;
      const bytes = await this.#countedBytes(start, end);
      if (bytes <= this.#leftBytes) {
        this.#leftBytes -= bytes;
      }
      // The span cannot be divided further: it is a single segment, or the `.side` files inside it are damaged.
      else if (end.at - start.at === 1 || (start === first && end === last)) {
        return start.at + 1;
      } else {
        const found = await this.#search(start, end);
        if (found !== undefined) return found;
      }
      end = start;
    }
    return undefined;
  }

  /**
   * Divides the segments into spans of about equal file size. Returns the array index at which each span starts, newest
   * first, except for the oldest span, which starts at `from`.
   */
  #divide(from: number, to: number): number[] {
    const affordable = Math.floor(STEP_ROWS_MAX / (this.#table.partitionCount + 1));
    const spanBytes = this.#fileBytes(from, to) / Math.max(2, Math.min(SPANS_MAX, affordable));
    const starts: number[] = [];
    for (let at = to - 1, bytes = 0; at > from; at--) {
      bytes += this.#sizeAt(at);
      if (bytes + this.#sizeAt(at - 1) <= spanBytes) continue;
      starts.push(at);
      bytes = 0;
    }
    return starts;
  }

  /**
   * Reads the topic table at the start of the segment with array index `at`. If that segment's `.side` file is damaged,
   * tries the next segment instead.
   */
  async #innerBorder(at: number, endAt: number): Promise<Border | undefined> {
    return (await this.#borderAt(at)) ?? (at + 1 < endAt ? this.#borderAt(at + 1) : undefined);
  }

  async #borderAt(at: number): Promise<Border | undefined> {
    const rows = await this.#segments[at]?.topicsBefore();
    return rows && { at, rows };
  }

  async #countedBytes(start: Border, end: Border): Promise<number> {
    const sums = this.#sums(start.at, end.at);
    const { knownBytes, keptBytes } = await topicBytes(start, end, this.#table);
    const inHeads = end.rows.transactions.headBytes - start.rows.transactions.headBytes;
    // Batches of topics that are not in the topic table normally count as removed. If damage has left the table
    // incomplete, those topics may still exist, so only batches of known topics can count as removed.
    const mayGo = this.#table.isIncomplete ? knownBytes : sums.topicBytes - inHeads;
    const removedBytes = sums.removedDefaultBytes + Math.max(0, mayGo - keptBytes);
    // Estimate the live size including entry headers and fences. It is unknown how much of that overhead belongs to
    // removed batches. Assume the maximum, so that the live size is not overestimated.
    const liveBytes = Math.max(
      keptBytes + sums.keptDefaultBytes,
      sums.unreclaimedBytes - removedBytes * FRAMED_RATIO_MAX,
    );
    // `Reclaim` rewrites a segment only if that frees at least `reclaimFractionMin` of the file. Use the same threshold
    // here: local segments that will not be rewritten must count with their full file size, or the files would still
    // exceed the size limit after `Reclaim` has finished.
    const dueBytes = sums.fileBytes * limits.reclaimFractionMin;
    // For a sparse segment, `savedBytes` cannot tell whether another merge would free more space. So predict the size
    // after such a merge from the live bytes, as `Merger` does, and compare it with the current file size.
    const framedBytes = (keptBytes + sums.keptDefaultBytes) * limits.mergeFramedRatioMax;
    const isMergeDue = sums.hasSparse && sums.fileBytes - framedBytes >= dueBytes;
    const isDue =
      (isMergeDue || removedBytes - sums.savedBytes >= dueBytes) &&
      liveBytes / (end.at - start.at) < this.#log.space.freeBytes;
    if (!isDue && !sums.hasCold) return sums.fileBytes;
    return Math.min(sums.fileBytes, liveBytes + sums.damagedBytes);
  }

  /** Sums the sizes of the segments from `from` up to but not including `to`. Uses only metadata that is in memory. */
  #sums(from: number, to: number) {
    const { lowestOffset } = this.#log.start;
    const sums = {
      fileBytes: 0,
      unreclaimedBytes: 0,
      savedBytes: 0,
      damagedBytes: 0,
      topicBytes: 0,
      keptDefaultBytes: 0,
      removedDefaultBytes: 0,
      hasCold: false,
      hasSparse: false,
    };
    for (let at = from; at < to; at++) {
      const segment = this.#segments[at] as SizedSegment;
      const { head, end, sizeBytes, isCold, damage } = segment;
      const next = this.#segments[at + 1]?.head;
      const sizes = sizesOf(segment, next ?? { topicBytes: this.#endTopicBytes });
      const { droppedBytes, topicBytes: inTopics, defaultBytesLow, defaultBytesHigh } = sizes;
      sums.fileBytes += sizeBytes;
      // The original size would also count the fences that a sort has dropped.
      sums.unreclaimedBytes += sizeBytes + droppedBytes;
      sums.topicBytes += inTopics;
      sums.hasCold ||= isCold;
      if (damage.length > 0) sums.damagedBytes += sizeBytes;
      // `savedBytes` is later subtracted from the size of the removed batches, to find how much space can still be
      // freed. So for a sparse segment, cap it at the original size of the batches. Merges may also have dropped years
      // of entry headers, and counting those would cancel out removed batches that neighbouring segments still store.
      const isSparse = next?.followsSparse === true;
      sums.hasSparse ||= isSparse;
      const savedBytesMax = isSparse ? inTopics + defaultBytesHigh : Infinity;
      sums.savedBytes += Math.min(droppedBytes, savedBytesMax);
      const fraction = fractionBelow(lowestOffset, head.nextOffset, end.offset);
      sums.removedDefaultBytes += defaultBytesHigh * fraction;
      sums.keptDefaultBytes += defaultBytesLow * (1 - fraction);
    }
    return sums;
  }

  #fileBytes(from: number, to: number): number {
    let bytes = 0;
    for (let at = from; at < to; at++) bytes += this.#sizeAt(at);
    return bytes;
  }

  #sizeAt(at: number): number {
    return (this.#segments[at] as SizedSegment).sizeBytes;
  }
}

/**
 * Sums the sizes of the batches between two segment boundaries. `knownBytes` counts the batches of all topics and
 * compacted copies that still exist. `keptBytes` counts only the live ones. It excludes a copy that compaction is still
 * writing, because that copy duplicates other live records, and only one of the two versions will be kept.
 */
function topicBytes(start: Border, end: Border, table: TopicTable): ReturnType<typeof sumBetween> {
  return sumBetween(start.rows, end.rows, table, (each) => {
    const { bytes, removedFraction, unremovedBytes } = each;
    if (removedFraction === 1 || each.partition === table.unfinishedCopy) return 0;
    // `unremovedBytes` can be too high, because it may still include records that were removed from the first part of a
    // segment. When measuring a single segment, also estimate its live bytes from the fraction of offsets that remain,
    // and use the lower value. That estimate is too imprecise for several segments.
    const isInOne = end.at - start.at === 1 && !each.isCopy;
    return isInOne ? Math.min(unremovedBytes, bytes * (1 - removedFraction)) : unremovedBytes;
  });
}
