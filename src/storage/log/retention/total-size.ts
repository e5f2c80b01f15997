/**
 * How much each segment counts against the total size limit. Removed records must not push out live ones, so they count
 * only where they will stay on the disk: in local segments that `Reclaim` does not rewrite.
 *
 * The computation is stateless, so a leader that has just started or joined gets the same result. The states at both
 * ends of consecutive segments show how many of their bytes are live, however many segments are between them.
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
 * The maximum number of spans into which one search step divides its segments. Each span costs one `.side` file read.
 */
const SPANS_MAX = 32;
/** With many partitions, a step has fewer spans, so that it compares about this many rows. */
const STEP_ROWS_MAX = 100_000;
/** The highest ratio of file size to batch size: the smallest batch, with its entry header and fences. */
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

/** The position of a segment in the list, and the topics before it. */
interface Border {
  readonly at: number;
  readonly rows: TopicRows;
}

/** A single search for the segments that fit into the total size limit. */
export class TotalSize {
  readonly #segments: readonly SizedSegment[];
  readonly #log: SizedLog;
  readonly #table: TopicTable;
  /** The `topicBytes` at the end of the last segment. */
  readonly #endTopicBytes: number;
  #leftBytes = 0;

  /** `table` has the committed topics. */
  constructor(segments: readonly SizedSegment[], log: SizedLog, table: TopicTable) {
    this.#segments = segments;
    this.#log = log;
    this.#table = table;
    this.#endTopicBytes = log.control.topicBytes ?? 0;
  }

  /** The position of the oldest segment, from `from` on, that fits into `bytesMax` with all later ones. */
  async firstFitting(from: number, bytesMax: number): Promise<number> {
    const end = this.#segments.length;
    if (this.#fileBytes(from, end) <= bytesMax) return from;
    this.#leftBytes = bytesMax;
    const last = { at: end, rows: new TopicRows(this.#log.topics.encode()) };
    // If the first state is unreadable, the live records before `from` are counted too.
    const first = (await this.#borderAt(from)) ?? { at: from, rows: NO_ROWS };
    return (await this.#search(first, last)) ?? from;
  }

  /**
   * Subtracts spans from `#leftBytes`, newest first, and divides the one that does not fit. Returns the position of the
   * first segment to keep, or undefined if all spans fit.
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
      // The span cannot be divided: it is a single segment, or the states inside it are damaged.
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

  /** The starts of spans with files of about equal size, newest first, without `from`. */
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

  /** If the state at `at` is damaged, the next one takes its place. */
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
    // Topics that are missing from an incomplete table may exist.
    const mayGo = this.#table.isIncomplete ? knownBytes : sums.topicBytes - inHeads;
    const removedBytes = sums.removedDefaultBytes + Math.max(0, mayGo - keptBytes);
    // The states do not show which batches the headers and fences belong to, so as many as possible are attributed to
    // the removed batches.
    const liveBytes = Math.max(
      keptBytes + sums.keptDefaultBytes,
      sums.originalBytes - removedBytes * FRAMED_RATIO_MAX,
    );
    // This mirrors the threshold of `Reclaim`. Once `Reclaim` has no work left, no span is due, so the files themselves
    // fit the limit.
    const dueBytes = sums.fileBytes * limits.reclaimFractionMin;
    // This mirrors the estimate of `Merger`. The space that a sparse segment has saved says nothing about later
    // removals.
    const framedBytes = (keptBytes + sums.keptDefaultBytes) * limits.mergeFramedRatioMax;
    const isMergeDue = sums.hasSparse && sums.fileBytes - framedBytes >= dueBytes;
    const isDue =
      (isMergeDue || removedBytes - sums.savedBytes >= dueBytes) &&
      liveBytes / (end.at - start.at) < this.#log.space.freeBytes;
    if (!isDue && !sums.hasCold) return sums.fileBytes;
    return Math.min(sums.fileBytes, liveBytes + sums.damagedBytes);
  }

  /** Sums the sizes from the segments' heads, which are in memory. */
  #sums(from: number, to: number) {
    const { lowestOffset } = this.#log.start;
    const sums = {
      fileBytes: 0,
      originalBytes: 0,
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
      const { originalBytes, topicBytes: inTopics, defaultBytesLow, defaultBytesHigh } = sizes;
      sums.fileBytes += sizeBytes;
      sums.originalBytes += originalBytes;
      sums.topicBytes += inTopics;
      sums.hasCold ||= isCold;
      if (damage.length > 0) sums.damagedBytes += sizeBytes;
      // Cap the savings of a sparse segment. They can include years of entry headers, which would mask the removed
      // records of neighbouring segments.
      const isSparse = next?.followsSparse === true;
      sums.hasSparse ||= isSparse;
      const savedBytesMax = isSparse ? inTopics + defaultBytesHigh : Infinity;
      sums.savedBytes += Math.min(originalBytes - sizeBytes, savedBytesMax);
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
 * The size of the batches between two borders: of all present topics and copies, and of those that are not
 * removed. An unfinished copy does not count as kept, because either it or its originals will be removed.
 */
function topicBytes(start: Border, end: Border, table: TopicTable): ReturnType<typeof sumBetween> {
  return sumBetween(start.rows, end.rows, table, (each) => {
    const { bytes, removedFraction, unremovedBytes } = each;
    if (removedFraction === 1 || each.partition === table.unfinishedCopy) return 0;
    // Within one segment, offsets reveal removals that `unremovedBytes` can miss. Across many, they are too imprecise.
    const isInOne = end.at - start.at === 1 && !each.isCopy;
    return isInOne ? Math.min(unremovedBytes, bytes * (1 - removedFraction)) : unremovedBytes;
  });
}
