import {
  ENTRY_TYPE,
  hasCode,
  isEmptiedBatch,
  offsetOutOfRange,
  ProglogError,
  withFetches,
} from "#base";
import type { Entry, Isolation } from "#base";
import { BACKGROUND_FLOW, type IoFlow } from "#threads";
import { behindArchive, type ColdReads } from "../cold/reads.ts";
import { givenUp, lostInArchive, unreadable } from "../disk/disk-errors.ts";
import type { DamagedRange } from "../format/entry.ts";
import { clippedToSegment, decodeSkip, indexAfter, isSkip } from "../format/skip-entry.ts";
import { DEFAULT_PARTITION, type PartitionId } from "../format/topic-entry.ts";
import { clientFlow } from "../segment/flows.ts";
import type { IndexRow } from "../segment/indexes.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";
import { type Cursor, cursorAfter } from "../segment/scan.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import { notLocal, type Segment } from "../segment/segment.ts";

export interface ReadBatchesOptions {
  /** The approximate size limit of the result. The first batch is returned even if it exceeds this limit. */
  readonly maxBytes: number;
  /** Records at or above this offset are not read, because they are not committed. */
  readonly limitOffset: number;
  /** By default, a read omits the records of open and aborted transactions, as well as commit and abort markers. */
  readonly isolation?: Isolation | undefined;
}

export interface TimedReadOptions extends ReadBatchesOptions {
  /**
   * Returns true once the read's deadline has passed. The read then stops as soon as it has at least one batch.
   *
   * `maxBytes` alone does not bound the duration: if small batches are scattered among those of a busy topic, each
   * needs its own disk read. Reads of the `default` topic need no deadline, because they stop loading from the disk
   * once they have a batch.
   */
  readonly isDue?: (() => boolean) | undefined;
  /**
   * Set by bulk readers, which read a whole partition, to the size of the last batch that they received. If that batch
   * was large, the log reads several batches per disk call.
   */
  readonly lastBatchBytes?: number | undefined;
  /**
   * For a reader that reads partitions one after another: the partitions that it will read next. The log caches their
   * batches as it scans past them, so together they must fit into `windowCacheBytes`.
   */
  readonly companions?: readonly PartitionId[] | undefined;
  /**
   * If true, the read may concatenate batches that need no filtering into one byte array. Intended for callers that
   * forward the bytes without parsing them.
   */
  readonly joinsBatches?: boolean | undefined;
}

export interface ReadEntriesOptions {
  readonly maxBytes: number;
  /** The last index to read. */
  readonly toIndex?: number;
}

/** The parameters of a search through segments. */
interface Search {
  /**
   * `first` is the first wanted offset or entry index, and `limit` the one at which prefetching stops. Both are only
   * used for cold segments.
   */
  readonly first: number;
  readonly limit?: number;
  /** The index row from which to start. */
  readonly from: (segment: Segment) => Promise<IndexRow | undefined>;
  /** Receives each entry. Returns true to end the search. */
  readonly take: (entry: Entry) => boolean;
  readonly hasSome: () => boolean;
  /**
   * Returns whether a damaged range contains the requested data. If this callback is omitted, the search skips damage.
   */
  readonly isLost?: (range: DamagedRange) => boolean;
  readonly onDamage?: (range: DamagedRange) => void;
  readonly chunkBytes: number;
  /** If true, the search covers entries of all types. Otherwise it looks only for records of the `default` topic. */
  readonly forEntries?: boolean;
  readonly flow?: IoFlow;
}

/** Reads the log by offset, index or time, as it is stored: without the tail cache or erasures. Stateless. */
export class Reader {
  readonly #segments: SegmentList;
  readonly #cold: ColdReads | undefined;

  /** Without `cold`, reads of cold segments throw `notLocal`. */
  constructor(segments: SegmentList, cold?: ColdReads) {
    this.#cold = cold;
    this.#segments = segments;
  }

  withCold(cold: ColdReads): Reader {
    return new Reader(this.#segments, cold);
  }

  /**
   * Reads whole batches, starting with the batch that contains `offset`. Returns an empty array if there are no records
   * between `offset` and `limitOffset`.
   */
  async batches(offset: number, options: ReadBatchesOptions): Promise<Uint8Array[]> {
    const { maxBytes, limitOffset } = options;
    if (offset >= limitOffset) return [];
    return retryAfterEdits(() => this.#batches(offset, maxBytes, limitOffset));
  }

  async #batches(offset: number, maxBytes: number, limitOffset: number): Promise<Uint8Array[]> {
    const batches: Uint8Array[] = [];
    let bytes = 0;
    // If the read finds batches whose records have been dropped, this is the end offset of the last such batch. That
    // can happen on a lagging follower, which receives these emptied batches before the entry that advances the log
    // start.
    let removedTo: number | undefined;
    let isBehindRemoved = false;
    const search: Search = {
      first: offset,
      limit: maxBytes > 1 ? limitOffset : 0,
      chunkBytes: maxBytes,
      hasSome: () => batches.length > 0 || isBehindRemoved,
      isLost: (range) => range.fromOffset <= offset && offset < range.toOffset,
      from: async (segment) => (await segment.indexes()).offsets.rowForOffset(offset),
      take: (entry) => {
        if (skipsFrom(entry, offset)) {
          if (batches.length > 0) return true;
          throw skippedRecords(entry, offset);
        }
        if (entry.type !== ENTRY_TYPE.records) return false;
        if (entry.baseOffset + entry.recordCount <= offset) return false;
        if (entry.baseOffset >= limitOffset) return true;
        if (isEmptiedBatch(entry.payload)) removedTo = entry.baseOffset + entry.recordCount;
        else isBehindRemoved = removedTo !== undefined;
        if (removedTo !== undefined) return isBehindRemoved;
        if (batches.length > 0 && bytes + entry.payload.length > maxBytes) return true;
        batches.push(entry.payload);
        bytes += entry.payload.length;
        return bytes >= maxBytes;
      },
    };
    await this.#searchFrom(this.#segmentWith(offset), search);
    if (removedTo !== undefined) throw offsetOutOfRange(offset, { lowestOffset: removedTo });
    return batches;
  }

  /**
   * Reads entries starting at `fromIndex`, at least one if it exists, and downloads them if they are cold. Payloads can
   * be views of a larger buffer. A skip entry covers a range of indexes and is not split, so it can begin before
   * `fromIndex` and end after `toIndex`.
   */
  entries(
    fromIndex: number,
    options: ReadEntriesOptions,
    flow: IoFlow = BACKGROUND_FLOW,
  ): Promise<Entry[]> {
    return retryAfterEdits(() => withFetches(() => this.#entries(fromIndex, options, flow)));
  }

  async #entries(fromIndex: number, options: ReadEntriesOptions, flow: IoFlow): Promise<Entry[]> {
    const { maxBytes, toIndex = Number.MAX_SAFE_INTEGER } = options;
    const entries: Entry[] = [];
    let bytes = 0;
    await this.#searchFrom(this.#segments.forIndex(fromIndex), {
      forEntries: true,
      flow,
      first: fromIndex,
      limit: toIndex + 1,
      chunkBytes: maxBytes,
      hasSome: () => entries.length > 0,
      isLost: (range) => range.fromIndex <= fromIndex && fromIndex <= range.toIndex,
      from: async (segment) => (await segment.indexes()).offsets.rowForIndex(fromIndex),
      take: (entry) => {
        const next = indexAfter(entry);
        if (next <= fromIndex) return false;
        if (entry.index > toIndex) return true;
        if (entries.length > 0 && bytes + entry.payload.length > maxBytes) return true;
        entries.push(entry);
        bytes += entry.payload.length;
        return bytes >= maxBytes || next > toIndex;
      },
    });
    return entries;
  }

  /** Returns the entry that covers `offset`, even if its records have already been removed. */
  entryAt(offset: number): Promise<Entry | undefined> {
    return retryAfterEdits(() => this.#entryAt(offset));
  }

  async #entryAt(offset: number): Promise<Entry | undefined> {
    let found: Entry | undefined;
    await this.#searchFrom(this.#segmentWith(offset), {
      first: offset,
      chunkBytes: 4096,
      hasSome: () => found !== undefined,
      isLost: (range) => range.fromOffset <= offset && offset < range.toOffset,
      from: async (segment) => (await segment.indexes()).offsets.rowForOffset(offset),
      take: (entry) => {
        if (skipsFrom(entry, offset)) throw skippedRecords(entry, offset);
        const end = entry.baseOffset + entry.recordCount;
        if (entry.type !== ENTRY_TYPE.records || end <= offset) return false;
        found ??= entry;
        return true;
      },
    });
    return found;
  }

  /**
   * Returns the base offset of the first batch appended at or after a time. The time of damaged records is unknown, so
   * they count as a match, unless an entry after them is still older than `timestampMs`. A reader then gets an error
   * for them, instead of silently skipping them.
   */
  offsetAtTime(timestampMs: number, lowestOffset = 0): Promise<number | undefined> {
    return retryAfterEdits(() => this.#offsetAtTime(timestampMs, lowestOffset));
  }

  async #offsetAtTime(timestampMs: number, lowestOffset: number): Promise<number | undefined> {
    let found: number | undefined;
    let lostFrom: number | undefined;
    const start = this.#segments.forTime(timestampMs);
    if (start.isCold) return this.#coldOffsetAtTime(start, timestampMs, lowestOffset);
    await this.#searchFrom(start, {
      first: 0,
      chunkBytes: 4096,
      hasSome: () => found !== undefined,
      from: async (segment) => {
        // This callback runs again for the same segment if the search is retried with a rebuilt index. In that case,
        // discard the damage that the first attempt found in this segment, because a wrong index can make intact data
        // look damaged.
        if ((lostFrom ?? -1) >= segment.start.offset) lostFrom = undefined;
        const { offsets, times } = await segment.indexes();
        const before = times.offsetBefore(timestampMs);
        return before === undefined ? undefined : offsets.rowForOffset(before);
      },
      take: (entry) => {
        if (isSkip(entry)) {
          if (skipsFrom(entry, 0) && decodeSkip(entry).isLost) lostFrom ??= entry.baseOffset;
        } else if (entry.appendedAt < timestampMs) {
          lostFrom = undefined;
        } else if (entry.type === ENTRY_TYPE.records) {
          found ??= entry.baseOffset;
        }
        return found !== undefined;
      },
      onDamage: ({ fromOffset, toOffset }) => {
        if (found === undefined && toOffset > fromOffset) lostFrom ??= fromOffset;
      },
    });
    return lostFrom ?? found;
  }

  /**
   * `offsetAtTime` for a cold segment. It does a binary search over offsets instead of scanning from a row of the time
   * index, because these rows can be far apart where most entries belong to other topics.
   */
  async #coldOffsetAtTime(
    segment: Segment,
    timestampMs: number,
    lowestOffset: number,
  ): Promise<number | undefined> {
    const before = (await segment.indexes()).times.offsetBefore(timestampMs);
    let low = Math.max(lowestOffset, before ?? segment.start.offset);
    for (let high = segment.end.offset; low < high;) {
      const middle = Math.floor((low + high) / 2);
      const entry = await this.entryAt(middle).catch((error: unknown) => {
        if (hasCode(error, "DATA_LOSS")) return undefined;
        // The record was removed, and a skip entry has replaced it. Continue after that entry, as the search in a local
        // segment does.
        if (hasCode(error, "OFFSET_OUT_OF_RANGE")) return Number(error.details["lowest"]);
        throw error;
      });
      if (typeof entry === "number") {
        low = entry;
      } else if (entry === undefined || entry.appendedAt >= timestampMs) {
        high = entry?.baseOffset ?? middle;
      } else {
        low = entry.baseOffset + entry.recordCount;
      }
    }
    return low < this.#segments.active.end.offset ? low : undefined;
  }

  /**
   * Returns the segment that contains `offset`, or throws `OFFSET_OUT_OF_RANGE` if that segment has been deleted. Every
   * retry of a read repeats this check. Otherwise a deletion between two attempts would make the read silently continue
   * in a later segment.
   */
  #segmentWith(offset: number): Segment | undefined {
    rejectBelow(this.#segments.first.head.nextOffset, offset);
    return this.#segments.forOffset(offset);
  }

  async #searchFrom(start: Segment | undefined, search: Search): Promise<void> {
    let segment = start ?? this.#segments.first;
    for (;;) {
      const isWanted = search.forEntries === true || segment.end.offset > segment.start.offset;
      if (isWanted) await segment.reading(() => this.#searchSegment(segment, search));
      const next = this.#segments.after(segment);
      if (search.hasSome() || next === undefined) return;
      segment = next;
    }
  }

  async #searchCold(segment: Segment, search: Search): Promise<void> {
    const { start, end } = segment;
    if (this.#cold === undefined) throw notLocal(segment, end.offset);
    const { forEntries = false, hasSome, limit = 0 } = search;
    let next = Math.max(search.first, forEntries ? start.index : start.offset);
    // If the search finds nothing, the offsets or entry indexes from `next` up to `gapEnd` are reported as missing.
    let gapEnd = forEntries ? end.index : end.offset;
    let cursor = start;
    const take = (given: Entry): boolean => {
      const entry = clippedToSegment(given, cursor, end);
      const from = forEntries ? entry.index : entry.baseOffset;
      const isDone = from > next || search.take({ ...entry, payload: Buffer.from(entry.payload) });
      cursor = cursorAfter(entry);
      if (isDone) gapEnd = from;
      else next = Math.max(next, forEntries ? cursor.index : cursor.offset);
      return isDone;
    };
    const id = forEntries ? undefined : DEFAULT_PARTITION;
    const { hasLost } = await this.#cold.walk(segment, {
      id,
      next: () => next,
      limit,
      take,
      hasSome,
    });
    if (hasSome() || next >= gapEnd) return;
    if (!forEntries) throw hasLost ? lostInArchive(next, gapEnd) : behindArchive();
    if (hasLost) {
      throw new ProglogError(
        "DATA_LOSS",
        `entries ${next} to ${gapEnd - 1} are missing or damaged in the archive. Run "proglog archive verify" to identify the affected object. Restore the object if you have a copy, or run "proglog archive give-up"`,
      );
    }
    throw this.#cold.beforeArchive(segment);
  }

  async #searchSegment(segment: Segment, search: Search): Promise<void> {
    if (segment.isCold) return this.#searchCold(segment, search);
    const { isLost = () => false } = search;
    const known = segment.damage.find(isLost);
    if (known !== undefined) throw dataLoss(segment, known);
    const row = await search.from(segment);
    // If the scan reports damage at its very first position, the data may be intact and the index row wrong. Ignoring
    // that report would skip intact entries. So rebuild the index in this case, even if the search normally ignores
    // damage.
    const isAtRow = (range: DamagedRange): boolean => range.position === row?.position;
    const lost = await this.#walk(segment, row, search, search.isLost ?? isAtRow);
    this.#segments.markIndexesUsed(segment);
    if (lost === undefined) return;
    // The index may be wrong. Rebuild it from the segment to confirm the loss.
    await segment.rebuildIndexes();
    const confirmed = await this.#walk(segment, await search.from(segment), search, isLost);
    if (confirmed !== undefined) throw dataLoss(segment, confirmed);
  }

  /**
   * Scans a segment from the file position in `row`, and passes each entry to `search`. If the search ends without a
   * result, returns the first damaged range for which `isLost` is true.
   */
  async #walk(
    segment: Segment,
    row: IndexRow | undefined,
    search: Search,
    isLost: (range: DamagedRange) => boolean,
  ): Promise<DamagedRange | undefined> {
    let lost: DamagedRange | undefined;
    let gap = false;
    await segment.scan({
      position: row?.position ?? 0,
      cursor: row === undefined ? segment.start : cursorOf(row, segment),
      chunkBytes: Math.max(search.chunkBytes, 4096),
      flow: search.flow ?? clientFlow(DEFAULT_PARTITION, search.chunkBytes),
      enough: search.hasSome,
      onEntry: (entry) => {
        if (gap || search.take(entry)) return true;
        // Stop after the last record of `default`, because the rest of the segment belongs to other topics.
        const end = entry.baseOffset + entry.recordCount;
        return search.forEntries !== true && end >= segment.end.offset;
      },
      onDamage: (range) => {
        search.onDamage?.(range);
        if (isLost(range)) lost ??= range;
        // End the search with what was found before the damage. Adding later entries would leave a gap in the result.
        gap ||= lost !== undefined || (search.hasSome() && range.toIndex >= range.fromIndex);
      },
    });
    return search.hasSome() ? undefined : lost;
  }
}

/** Whether `entry` is a skip entry that replaces at least one record of the `default` topic at or after `offset`. */
function skipsFrom(entry: Entry, offset: number): boolean {
  return isSkip(entry) && decodeSkip(entry).nextOffset > Math.max(offset, entry.baseOffset);
}

/**
 * Returns the error for a read whose offset falls into a skip entry. Unless the entry stands for lost data, its end is
 * reported as the lowest offset, because records of the `default` topic are only removed from the front.
 */
function skippedRecords(entry: Entry, offset: number): ProglogError {
  const { isLost, nextOffset } = decodeSkip(entry);
  return isLost
    ? givenUp(offset, nextOffset)
    : offsetOutOfRange(offset, { lowestOffset: nextOffset });
}

export function cursorOf(row: IndexRow, segment: Segment): Cursor {
  const { appendedAt } = segment.start;
  return { index: row.index, offset: row.baseOffset, term: row.term, appendedAt };
}

function dataLoss(segment: Segment, range: DamagedRange): ProglogError {
  const file = segment.path("log");
  const what =
    range.toOffset > range.fromOffset
      ? `offsets ${range.fromOffset} to ${range.toOffset - 1}`
      : `entries ${range.fromIndex} to ${range.toIndex}`;
  return new ProglogError(
    "DATA_LOSS",
    `${what} are damaged on this server's disk: ` +
      `${file}, bytes ${range.position} to ${range.endPosition}`,
    {
      details: {
        from_offset: String(range.fromOffset),
        to_offset: String(range.toOffset),
        file,
        position: String(range.position),
        end_position: String(range.endPosition),
      },
    },
  );
}

/**
 * Calls `read`, and retries it once after a disk error, which may be transient. If the retry fails too, throws the
 * error as converted by `unreadable`. Throws `OFFSET_OUT_OF_RANGE` if `offset` is below the lowest offset.
 */
export async function readTwice<T>(
  offset: number,
  lowestOffset: () => number,
  read: () => Promise<T>,
): Promise<T> {
  rejectBelow(lowestOffset(), offset);
  try {
    return await read();
  } catch (error) {
    // Check the offset again, because records that were removed and merged away during the read look like lost records.
    if (hasCode(error, "DATA_LOSS")) rejectBelow(lowestOffset(), offset);
    if (error instanceof ProglogError) throw error;
    rejectBelow(lowestOffset(), offset);
    try {
      return await read();
    } catch (again) {
      throw unreadable(again);
    }
  }
}

function rejectBelow(lowest: number, offset: number): void {
  if (offset < lowest) throw offsetOutOfRange(offset, { lowestOffset: lowest });
}
