import { isTransactionalBatch, offsetOutOfRange, Quota, Semaphore } from "#base";
import type { Entry, Isolation, ProglogError } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { behindArchive, type ColdReads } from "../cold/reads.ts";
import { givenUp, lostInArchive, recordsLost } from "../disk/disk-errors.ts";
import { FileWindow } from "../disk/file-window.ts";
import {
  BAD_FRAME,
  claimedFrameBytes,
  frameIsIntact,
  frameType,
  readEntry,
} from "../format/entry.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { isSkip } from "../format/skip-entry.ts";
import { FRAME_HEAD_BYTES, hasParts, isForOthers, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { lossesIn } from "../segment/damage.ts";
import type { PartRow } from "../segment/parts-index.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import { notLocal, type Segment } from "../segment/segment.ts";
import type { TopicRow } from "../topics/topic-table.ts";
import { AWAITS, missingCopy } from "./awaited.ts";
import { FoundBatches, foundBatch, ROW_READ_BYTES } from "./found-batches.ts";
import type { FoundBatch, TopicReadOptions } from "./found-batches.ts";
import { SegmentsAhead } from "./read-ahead.ts";
import type { TimedReadOptions } from "./reader.ts";
import { clientFlow } from "./reader.ts";
import { scanRows } from "./row-scan.ts";
import { SegmentStarts } from "./segment-starts.ts";
import { interleavingOf, type SharedWindows } from "./shared-windows.ts";
import { TransactionFilter } from "./transaction-filter.ts";
import type { FilterDeps } from "./transaction-filter.ts";

/** Rows of the index that are read and followed at once. */
const ROWS_MAX = 128;
/** Rows that are closer than this are read together. */
const GAP_BYTES_MAX = 64 * 1024;
/** A longer run is divided, so that one part is verified while the next one is read. */
const RUN_BYTES_MAX = 256 * 1024;
/** The same with `lastBatchBytes`, where the event loop's time counts and not that of the read. */
const BULK_RUN_BYTES_MAX = 1024 * 1024;
/** Runs of rows that are read concurrently. */
const RUNS_MAX = 8;
/** After this many segments without a batch, a binary search for the next one is cheaper. */
const EMPTY_SEGMENTS_MAX = 8;

/**
 * Finds the batches of a partition among those of all topics. The state before each segment shows
 * which segment has an offset, and the segment's index shows where.
 *
 * Neither is verified as a whole, so only consecutive batches count. If the first one is not found
 * this way, a slower search finds out why.
 */
export class BatchFinder {
  readonly #segments: SegmentList;
  readonly #windows: SharedWindows;
  readonly #aheadBudget = new Quota(limits.segmentsAheadMax);
  readonly #cold: ColdReads | undefined;
  readonly #starts = new SegmentStarts();

  /** Without `cold`, reads of cold segments throw `notLocal`. */
  constructor(segments: SegmentList, windows: SharedWindows, cold?: ColdReads) {
    this.#windows = windows;
    this.#cold = cold;
    this.#segments = segments;
  }

  withCold(cold: ColdReads): BatchFinder {
    return new BatchFinder(this.#segments, this.#windows, cold);
  }

  /**
   * The offsets that a partition has in the segment of a time, so that a search fetches from no other one.
   * Undefined if no segment is cold.
   */
  offsetsAround(id: PartitionId, timestampMs: number): Promise<OffsetRange> | undefined {
    if (!this.#segments.hasCold) return undefined;
    return retryAfterEdits(async () => {
      const segment = this.#segments.forTime(timestampMs);
      const next = this.#segments.after(segment);
      const [before, after] = await Promise.all([segment.topicsBefore(), next?.topicsBefore()]);
      const isLater = id.topicId >= (next?.firstIndex ?? Infinity);
      const to = isLater ? 0 : (after?.find(id)?.nextOffset ?? Infinity);
      return { from: before?.find(id)?.nextOffset ?? 0, to };
    });
  }

  /**
   * Whole batches from the one with `offset` on: about `maxBytes`, but at least one. Throws
   * `DATA_LOSS` if the batch is damaged, and `OFFSET_OUT_OF_RANGE` if it was before the first
   * segment.
   */
  read(id: PartitionId, offset: number, options: TopicReadOptions): Promise<FoundBatch[]> {
    return retryAfterEdits(() => this.#read(id, offset, options));
  }

  async #read(id: PartitionId, offset: number, options: TopicReadOptions): Promise<FoundBatch[]> {
    if (offset >= options.limitOffset) return [];
    const found = new FoundBatches(offset, options);
    if (found.shape !== undefined && this.#windows.takeCached(id, found)) return found.batches;
    // The first batch usually follows the creation of its topic closely, and a search costs several reads.
    const creation = offset === 0 ? this.#segments.forIndex(id.topicId) : undefined;
    const first = creation ?? (await this.segmentWith(id, offset, this.#starts));
    if (first !== undefined) await this.#readSegment(first, id, found);
    if (first !== undefined && found.wantsMore) await this.#readAfter(first, id, found);
    return found.batches.length > 0 ? found.batches : this.#search(id, offset, options);
  }

  /**
   * The result of `read` as a reader with this isolation gets it; at least the first batch.
   */
  visible(
    id: PartitionId,
    found: readonly FoundBatch[],
    isolation: Isolation | undefined,
    committed: FilterDeps["committed"],
  ): Uint8Array[] | Promise<Uint8Array[]> {
    if (isolation === "uncommitted" || !found.some(({ batch }) => isTransactionalBatch(batch))) {
      return found.map(({ batch }) => batch);
    }
    const read = this.read.bind(this, id);
    const deps = { segments: this.#segments, committed, read };
    return retryAfterEdits(() => new TransactionFilter(id, deps).apply(found, isolation));
  }

  /** Continues in later segments. While each has only a few batches, several are read at once. */
  async #readAfter(first: Segment, id: PartitionId, found: FoundBatches): Promise<void> {
    const ahead = new SegmentsAhead(this.#segments, this.#aheadBudget, (segment) =>
      segment.reading(() => readSparse(segment, id, found)),
    );
    const wantsMore = (): boolean => found.wantsMore;
    try {
      for (let last = first, emptySegments = 0; wantsMore();) {
        const isFar = emptySegments >= EMPTY_SEGMENTS_MAX;
        const segment = isFar
          ? await this.segmentWith(id, found.next, this.#starts)
          : this.#segments.after(last);
        if (segment === undefined || segment.firstIndex <= last.firstIndex) return;
        const before = found.next;
        const sparse = await ahead.take(segment);
        sparse?.batches.every((batch) => found.take(batch));
        if (sparse?.isComplete === true) ahead.widen();
        else if (wantsMore()) await this.#readSegment(segment, id, found);
        emptySegments = found.next > before ? 0 : emptySegments + 1;
        last = segment;
      }
    } finally {
      await ahead.drop();
    }
  }

  async #readSegment(segment: Segment, id: PartitionId, found: FoundBatches): Promise<void> {
    const windowRow = await segment.reading(() => this.#readUnlessInterleaved(segment, id, found));
    if (windowRow !== undefined) {
      const { next } = found;
      // Another reader may have loaded the window during the search.
      if (!this.#windows.takeCached(id, found))
        await this.#windows.load(id, found, segment, windowRow.position);
      if (found.next > next) found.end();
      else await segment.reading(() => this.#readIndexed(segment, id, found));
    }
    if (!segment.isCold) this.#segments.markIndexesUsed(segment);
  }

  /** If windows are cheaper than the index, this reads nothing, and returns the row of the next batch. */
  async #readUnlessInterleaved(
    segment: Segment,
    id: PartitionId,
    found: FoundBatches,
  ): Promise<PartRow | undefined> {
    const windows = this.#windows;
    const flow = clientFlow(id, found.expectedBytes);
    let rows = segment.isCold ? undefined : await segment.partRows(id, found.next, ROWS_MAX, flow);
    if (rows !== undefined && windows.isWorthScanningRows(id, found, segment, rows)) {
      if (await scanRows(windows.ports, segment, id, found)) found.end();
      if (!found.wantsMore) return undefined;
      rows = await segment.partRows(id, found.next, ROWS_MAX, flow);
    }
    if (rows !== undefined && windows.isWorthLoading(id, found, rows)) return rows[0];
    await this.#readIndexed(segment, id, found, rows);
    return undefined;
  }

  #readIndexed(
    segment: Segment,
    id: PartitionId,
    found: FoundBatches,
    rows?: readonly PartRow[],
  ): Promise<void> {
    return segment.isCold
      ? this.#readCold(segment, id, found)
      : readSegment(segment, id, found, rows);
  }

  async #readCold(segment: Segment, id: PartitionId, found: FoundBatches): Promise<void> {
    const cold = this.#cold;
    if (cold === undefined) {
      found.end();
      return;
    }
    if (segment.cold?.indexBytes === 0) {
      // Without indexes, only the next state shows that a frozen segment need not stop this read.
      const after = await this.#segments.after(segment)?.topicsBefore();
      if (endsBy(after?.find(id), found.next)) return;
    }
    const kept = await cold.keptWith(segment, id);
    if (kept !== undefined) {
      await readSegment(kept, id, found);
      if (found.hasGap) kept.checkAgain();
      return;
    }
    const endIndex = await coldWindowEnd(cold, segment, id, found);
    const {
      isPaused,
      hasLost,
      hasGivenUp = false,
    } = await cold.walk(segment, {
      id,
      next: () => found.next,
      limit: found.aheadLimit,
      take: (entry) =>
        (entry.index >= endIndex && found.batches.length > 0) ||
        !batchesIn(entry, id).every((batch) => found.take(batch, "copy")),
      hasSome: () => found.batches.length > 0,
    });
    found.hasLost ||= hasLost;
    found.hasGivenUp ||= hasGivenUp;
    if (isPaused || (endIndex < Infinity && found.batches.length > 0)) found.end();
  }

  /**
   * The segment with the record at `offset`: the last one before which the partition ended at or
   * below it.
   */
  async segmentWith(
    id: PartitionId,
    offset: number,
    starts: SegmentStarts = new SegmentStarts(),
  ): Promise<Segment | undefined> {
    const hint = {};
    return lastThat(this.#segments.all, id, async (segment) =>
      endsBy(await starts.of(segment, id, hint), offset),
    );
  }

  /** Reads a batch that was not found where it should be. Uses only verified data. */
  async #search(id: PartitionId, offset: number, options: TimedReadOptions): Promise<FoundBatch[]> {
    this.#starts.clear();
    const { all } = this.#segments;
    const removed = (await (all[0] as Segment).topicsBefore())?.find(id)?.nextOffset ?? 0;
    if (offset < removed) throw offsetOutOfRange(offset, { lowestOffset: removed });
    const start = await lastThat(all, id, async (segment) =>
      endsBy((await segment.topicsBefore())?.find(id), offset),
    );
    let end = options.limitOffset;
    let removedTo: number | undefined;
    let isCompacted = false;
    let cold: Segment | undefined;
    let hasLost = false;
    let hasGivenUp = false;
    let isDamaged = false;
    const sparse: Segment[] = [];
    if (this.#cold !== undefined) start.kept?.checkAgain();
    for (const segment of all.slice(all.indexOf(start))) {
      const found = new FoundBatches(offset, { ...options, shape: undefined });
      await this.#readSegment(segment, id, found);
      hasLost ||= found.hasLost;
      if (segment.isCold && segment === start) [cold, hasGivenUp] = [segment, found.hasGivenUp];
      if (
        !segment.isCold &&
        (cold === undefined || found.gapEnd === undefined) &&
        (found.hasGap || segment === start)
      )
        await segment.reading(() => scanWhole(segment, id, found));
      if (found.batches.length > 0) return found.batches;
      // The first cause of the gap counts. Skips and lost packs in later segments do not explain earlier records.
      const isExplained = hasLost || sparse.length > 0 || (cold ?? removedTo) !== undefined;
      isDamaged ||= !isExplained && found.removedTo === undefined && lossesIn(segment).length > 0;
      if (found.hasSkips) sparse.push(segment);
      removedTo = found.removedTo ?? removedTo;
      isCompacted ||= found.isCompacted;
      if (found.gapEnd === undefined) continue;
      end = found.gapEnd;
      if (removedTo !== undefined) removedTo = end;
      break;
    }
    if (isDamaged) throw damagedRecords(offset, end);
    if (hasLost) throw lostInArchive(offset, end);
    if (cold !== undefined) {
      if (this.#cold === undefined) throw notLocal(cold, end);
      hasGivenUp ||= (await cold.abortedRanges()).givenUp.length > 0;
      throw hasGivenUp ? givenUp(offset, end, { awaits: AWAITS }) : behindArchive();
    }
    if (sparse.length > 0 && sparse.every((each) => lossesIn(each).length === 0)) {
      // Unless they were given up, the records are removed, by an entry that this replica has not committed yet.
      const aborted = await Promise.all(sparse.map((each) => each.abortedRanges()));
      const isGivenUp = aborted.some((each) => each.givenUp.length > 0);
      throw isGivenUp ? givenUp(offset, end, { awaits: AWAITS }) : missingCopy(offset, end);
    }
    if (removedTo === undefined) throw damagedRecords(offset, end);
    if (isCompacted) throw missingCopy(offset, removedTo);
    throw offsetOutOfRange(offset, { lowestOffset: removedTo });
  }
}

function damagedRecords(from: number, to: number): ProglogError {
  return recordsLost(from, to, "are damaged on this server's disk");
}

/**
 * Whether a partition ended at or below `offset` before a segment. A topic that is missing there was
 * deleted later, but readers may not know it yet.
 */
function endsBy(before: TopicRow | undefined, offset: number): boolean {
  return before !== undefined && before.nextOffset <= offset;
}

/** The position of the segment in which a topic was created; 0 if that was deleted. */
function creationAt(segments: readonly Segment[], { topicId }: PartitionId): number {
  return Math.max(
    0,
    segments.findLastIndex(({ firstIndex }) => firstIndex <= topicId),
  );
}

/** The last segment for which `holds` is true, if it is true for all since the topic's creation. */
async function lastThat(
  all: readonly Segment[],
  id: PartitionId,
  holds: (segment: Segment) => Promise<boolean>,
): Promise<Segment> {
  let low = creationAt(all, id);
  let high = all.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if (await holds(all[middle] as Segment)) low = middle;
    else high = middle - 1;
  }
  return all[low] as Segment;
}

/** A segment, or the `.kept` file of a cold one. */
type BatchFile = Pick<Segment, "partRows" | "withFile" | "sizeBytes">;

/**
 * The index at which a read of a cold segment ends; infinite unless the partition is interleaved with others. All such
 * partitions end their reads at the same entries, so they use the downloaded ones before those leave the memory.
 */
async function coldWindowEnd(
  cold: ColdReads,
  segment: Segment,
  id: PartitionId,
  found: FoundBatches,
): Promise<number> {
  if (found.isProbe || found.shape === undefined || segment.needsFile) return Infinity;
  const blocks = await cold.blocksFrom(segment, id, found.next);
  const rows = blocks.slice(0, ROWS_MAX).flatMap(({ part }) => part ?? []);
  if ((interleavingOf(rows, found.shape) ?? Infinity) > limits.windowBytes) return Infinity;
  return rows[0]?.windowEnd ?? Infinity;
}

/** Adds the batches of a segment that its index leads to. `firstRows` are those from the next offset on, if known. */
async function readSegment(
  segment: BatchFile,
  id: PartitionId,
  found: FoundBatches,
  firstRows?: readonly PartRow[],
): Promise<void> {
  const flow = clientFlow(id, found.expectedBytes);
  for (let known = firstRows; ; known = undefined) {
    const before = found.next;
    const rows = known ?? (await segment.partRows(id, before, ROWS_MAX, flow));
    for (let at = 0; at < rows.length;) {
      const runs = runsOf(wantedOf(rows.slice(at), found), found.bulkBytes).slice(0, RUNS_MAX);
      const reads = runs.map((run, i) => readRun(segment, run, id, found, i > 0, found.largeBytes));
      for (const { batches, isDamaged, isPostponed } of await Promise.all(reads)) {
        for (const batch of batches) if (!found.take(batch)) return;
        if (isPostponed) break;
        at += (runs.shift() as PartRow[]).length;
        if (!isDamaged) continue;
        found.hasGap = true;
        return;
      }
      if (found.isLate) return;
    }
    if (rows.length < ROWS_MAX || found.next === before) return;
  }
}

interface SparseRead {
  readonly batches: readonly FoundBatch[];
  /** Whether the segment has no further batches of the partition. */
  readonly isComplete: boolean;
}

/**
 * The batches of a segment that has only a few, as far as `found` has room now. It makes one disk
 * call at a time, and leaves damage and missing indexes to `readSegment`.
 */
async function readSparse(
  segment: Segment,
  id: PartitionId,
  found: FoundBatches,
): Promise<SparseRead> {
  const batches: FoundBatch[] = [];
  if (segment.isCold) return { batches, isComplete: false };
  const rows = await segment.indexedPartRows(
    id,
    found.next,
    RUNS_MAX + 1,
    clientFlow(id, found.expectedBytes),
  );
  if (rows === undefined || rows.length > RUNS_MAX) return { batches, isComplete: false };
  let bytes = 0;
  for (const run of runsOf(rows)) {
    if (!found.wantsMore || bytes >= found.roomBytes) return { batches, isComplete: false };
    const read = await readRun(segment, run, id, found, true);
    if (read.isDamaged || read.isPostponed) return { batches, isComplete: false };
    for (const each of read.batches) {
      batches.push(each);
      bytes += each.batch.length;
    }
  }
  return { batches, isComplete: true };
}

/**
 * The first rows, as far as their batches probably fit; at least one. The index has no sizes. But
 * the batches before a row are at most as large as its distance, and usually as large as those before.
 */
function wantedOf(rows: readonly PartRow[], found: FoundBatches): readonly PartRow[] {
  const { roomBytes, expectedEnd, largeBytes } = found;
  if (largeBytes > 0) return rows.slice(0, Math.max(1, Math.floor(roomBytes / largeBytes)));
  const end = (rows[0] as PartRow).position + roomBytes;
  const count = rows.findIndex(({ position, offset }) => position >= end && offset >= expectedEnd);
  return count < 0 ? rows : rows.slice(0, Math.max(1, count));
}

/**
 * Adds the batches of a segment by reading its frames in order. The first time, it reads all of them
 * and notes the damage, so that it is repaired.
 */
async function scanWhole(segment: Segment, id: PartitionId, found: FoundBatches): Promise<void> {
  found.retry();
  const isKnown = segment.damage.length > 0;
  const { damage } = await segment.scan({
    onEntry: (entry) => {
      found.hasSkips ||= isSkip(entry);
      const isDone = !batchesIn(entry, id).every((batch) => found.take(batch));
      return isDone && isKnown;
    },
  });
  if (!isKnown && damage.length > 0) segment.noteDamage(damage);
}

function batchesIn(entry: Entry, id: PartitionId): FoundBatch[] {
  return partsIn(entry)
    .filter(({ topicId, partition }) => topicId === id.topicId && partition === id.partition)
    .map((part) => foundBatch(part, entry));
}

/** Rows that are read together. A batch of `bulkBytes` behind a row is not a part of the gap. */
function runsOf(rows: readonly PartRow[], bulkBytes = 0): PartRow[][] {
  const runBytesMax = bulkBytes > 0 ? BULK_RUN_BYTES_MAX : RUN_BYTES_MAX;
  const runs: PartRow[][] = [];
  let run: PartRow[] = [];
  for (const row of rows) {
    const start = run[0]?.position ?? row.position;
    const gap = row.position - (run.at(-1)?.position ?? row.position);
    const isFar = gap - bulkBytes > GAP_BYTES_MAX || row.position - start + bulkBytes > runBytesMax;
    // One batch alone can exceed the size of a run.
    if (isFar && run.length > 0) {
      runs.push(run);
      run = [];
    }
    run.push(row);
  }
  if (run.length > 0) runs.push(run);
  return runs;
}

export interface RunRead {
  readonly batches: readonly FoundBatch[];
  /** Whether there are more batches behind a damaged frame. */
  readonly isDamaged: boolean;
  /** The read has ended before a large frame. */
  readonly isPostponed?: true;
}

/**
 * The batches of a partition that belong to these rows, up to the first damaged frame. A read that `isAhead` may
 * not be needed, and many run at once, so it loads no large frame. If the last row has a batch of about
 * `expectedBytes`, one disk call is enough.
 */
export function readRun(
  segment: BatchFile,
  run: readonly PartRow[],
  id: PartitionId,
  reader?: Pick<FoundBatches, "expectedBytes" | "onRead">,
  isAhead = false,
  expectedBytes = 0,
): Promise<RunRead> {
  const first = (run[0] as PartRow).position;
  const last = (run.at(-1) as PartRow).position;
  const loadEnd = last + expectedBytes + ROW_READ_BYTES;
  const flow = reader && clientFlow(id, reader.expectedBytes);
  reader?.onRead?.(last - first + ROW_READ_BYTES);
  return segment.withFile(async (file) => {
    const { sizeBytes } = segment;
    const window = new FileWindow(file, sizeBytes, ROW_READ_BYTES);
    await window.load(first, Math.max(0, Math.min(loadEnd, sizeBytes) - first));
    const batches: FoundBatch[] = [];
    for (const [i, row] of run.entries()) {
      const rowEnd = row.position + baseLimits.indexIntervalBytes;
      const end = Math.min(rowEnd, run[i + 1]?.position ?? sizeBytes, sizeBytes);
      for (let position = row.position; position < end;) {
        const total = (await window.load(position, 4))
          ? claimedFrameBytes(window.bytes, window.at(position))
          : BAD_FRAME;
        const hasHead = total !== BAD_FRAME && (await window.load(position, FRAME_HEAD_BYTES));
        if (hasHead && isForOthers(window.bytes, window.at(position), total, id)) {
          position += total;
          continue;
        }
        if (isAhead && total > baseLimits.entryPayloadBytesMax)
          return { batches, isDamaged: false, isPostponed: true };
        const isWhole = total !== BAD_FRAME && (await loadFrame(window, position, total));
        const at = window.at(position);
        if (!isWhole || !frameIsIntact(window.bytes, at, total))
          return { batches, isDamaged: true };
        position += total;
        if (!hasParts(frameType(window.bytes, at))) continue;
        batches.push(...batchesIn(readEntry(window.bytes, at, total), id));
      }
    }
    return { batches, isDamaged: false };
  }, flow);
}

const largeReads = new Semaphore(limits.largeEntryReadsMax);

/** Large frames are read one at a time, which limits their memory, and the checksums in one turn of the event loop. */
function loadFrame(window: FileWindow, position: number, bytes: number): Promise<boolean> {
  if (bytes <= baseLimits.entryPayloadBytesMax) return window.load(position, bytes);
  return largeReads.run(() => window.load(position, bytes));
}
