import { isTransactionalBatch, offsetOutOfRange, Shares } from "#base";
import type { Isolation, ProglogError } from "#base";
import { behindArchive, type ColdReads } from "../cold/reads.ts";
import { givenUp, lostInArchive, recordsLost } from "../disk/disk-errors.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { isSkip } from "../format/skip-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { lossesIn } from "../segment/damage.ts";
import { clientFlow, metadataFlow } from "../segment/flows.ts";
import type { PartRow } from "../segment/parts-index.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import { notLocal, type Segment } from "../segment/segment.ts";
import type { TopicRow } from "../topics/table-layout.ts";
import { AWAITS, missingCopy } from "./awaited.ts";
import { type FoundBatch, FoundBatches, type TopicReadOptions } from "./found-batches.ts";
import { batchesIn, GROUPS_MAX, groupsOf, INDEX_ROWS_MAX } from "./indexed-reads.ts";
import { readGroup, readSegment } from "./indexed-reads.ts";
import { SegmentsAhead } from "./read-ahead.ts";
import type { TimedReadOptions } from "./reader.ts";
import { scanRows } from "./row-scan.ts";
import { RunReads, takeRun } from "./run-reads.ts";
import { SegmentStarts } from "./segment-starts.ts";
import { interleavingOf, type SharedWindows } from "./shared-windows.ts";
import { type FilterDeps, TransactionFilter } from "./transaction-filter.ts";

/**
 * After this many consecutive segments without a batch of the partition, a read finds the next batch by binary search,
 * which is cheaper than trying each segment.
 */
const EMPTY_SEGMENTS_MAX = 8;

/**
 * Finds one partition's batches in the log that all topics share. Each segment's side file has the partition's next
 * offset at the start of the segment, which identifies the segment to read. That segment's index then gives the file
 * position.
 *
 * These lookups do not verify the whole side file or index, so they can be wrong. Batches are therefore accepted only
 * if their offsets are consecutive. If the first batch is not found, `#search` looks again using verified data.
 *
 * A read takes the first path that applies:
 *
 * | segment  | path            | applies if                                                      | code            |
 * | -------- | --------------- | --------------------------------------------------------------- | --------------- |
 * | any      | cached window   | an earlier scan has cached the batch                            | `SharedWindows` |
 * | local    | read-ahead      | the read continues into a segment with few of its batches       | `readSparse`    |
 * | sorted   | runs            | always                                                          | `RunReads`      |
 * | unsorted | saved places    | a window was evicted before this reader reached it              | `BatchPlaces`   |
 * | unsorted | row scan        | many small, scattered batches, and too few readers for a window | `scanRows`      |
 * | unsorted | new window      | small, scattered batches, and enough readers are expected       | `SharedWindows` |
 * | unsorted | index           | always                                                          | `readSegment`   |
 * | cold     | `.kept` file    | the file has this partition of an internal topic                | `KeptFile`      |
 * | cold     | cold runs       | the pack is sorted, and the topic is not `default`              | `ColdRuns`      |
 * | cold     | cold entries    | always                                                          | `Fetcher`       |
 * | any      | verified search | no other path has found the first batch                         | `#search`       |
 *
 * Saved places and row scans matter in large unsorted segments. In a full active segment, saved places cut the CPU time
 * by 40 % for 32 partitions with different lags, and row scans by 55 % for a reader of one partition of 120.
 */
export class BatchFinder {
  readonly #segments: SegmentList;
  readonly #windows: SharedWindows;
  readonly #aheadBudget = new Shares(limits.segmentsAheadMax);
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
   * Returns the partition's offset range in the segment that covers `timestampMs`. Limiting a search by time to this
   * range avoids downloads from other segments. Returns undefined if no segment is cold.
   */
  offsetsAround(id: PartitionId, timestampMs: number): Promise<OffsetRange> | undefined {
    if (!this.#segments.hasCold) return undefined;
    return retryAfterEdits(async () => {
      const segment = this.#segments.forTime(timestampMs);
      const next = this.#segments.after(segment);
      const flow = metadataFlow(id);
      const [before, after] = await Promise.all([
        segment.topicsBefore(flow),
        next?.topicsBefore(flow),
      ]);
      const isLater = id.topicId >= (next?.firstIndex ?? Infinity);
      const to = isLater ? 0 : (after?.find(id)?.nextOffset ?? Infinity);
      return { from: before?.find(id)?.nextOffset ?? 0, to };
    });
  }

  /**
   * Reads whole batches, starting with the batch that contains `offset`: about `maxBytes`, but at least one. Throws
   * `DATA_LOSS` if the batch is damaged, and `OFFSET_OUT_OF_RANGE` if it was before the first segment.
   */
  read(id: PartitionId, offset: number, options: TopicReadOptions): Promise<FoundBatch[]> {
    return retryAfterEdits(() => this.#read(id, offset, options));
  }

  async #read(id: PartitionId, offset: number, options: TopicReadOptions): Promise<FoundBatch[]> {
    if (offset >= options.limitOffset) return [];
    const found = new FoundBatches(offset, options);
    if (found.shape !== undefined && this.#windows.takeCached(id, found)) return found.batches;
    // For offset 0, start at the segment in which the topic was created. The first batch is usually close by, and a
    // search would cost several reads.
    const creation = offset === 0 ? this.#segments.forIndex(id.topicId) : undefined;
    const first = creation ?? (await this.segmentWith(id, offset, this.#starts));
    if (first !== undefined) await this.#readSegment(first, id, found);
    if (first !== undefined && found.wantsMore) await this.#readAfter(first, id, found);
    return found.batches.length > 0 ? found.batches : this.#search(id, offset, options);
  }

  /**
   * Replaces the batches of `found` that the isolation level hides with gap batches (see `visibleBatch`). The result
   * may cover only a prefix of `found`, but always its first batch.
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

  /** Continues a read in later segments. Segments with only a few of the partition's batches are read concurrently. */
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
      if (!this.#windows.takeCached(id, found)) {
        await this.#windows.load(id, found, segment, windowRow.position);
      }
      if (found.next > next) found.end();
      else await segment.reading(() => this.#readIndexed(segment, id, found));
    }
    if (!segment.isCold) this.#segments.markIndexesUsed(segment);
  }

  /**
   * Adds the segment's batches to `found`, unless loading a shared window is cheaper. In that case, it returns the
   * index row of the next batch, and the caller loads the window at that position.
   */
  async #readUnlessInterleaved(
    segment: Segment,
    id: PartitionId,
    found: FoundBatches,
  ): Promise<PartRow | undefined> {
    const windows = this.#windows;
    const flow = clientFlow(id, found.expectedBytes);
    const sorted = await segment.sortedFile(flow);
    if (sorted !== undefined) {
      await new RunReads(segment, sorted, id, found).read();
      windows.expect(id, found, segment);
      return undefined;
    }
    const { next } = found;
    await windows.readPlaces(id, found, segment);
    if (found.next > next) {
      found.end();
      return undefined;
    }
    let rows = segment.isCold
      ? undefined
      : await segment.partRows(id, found.next, INDEX_ROWS_MAX, flow);
    if (rows !== undefined && windows.isWorthScanningRows(id, found, segment, rows)) {
      if (await scanRows(windows.ports, segment, id, found)) found.end();
      if (!found.wantsMore) return undefined;
      rows = await segment.partRows(id, found.next, INDEX_ROWS_MAX, flow);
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
      // This cold segment has no indexes, but the next segment's side file can show that it has no wanted batch. The
      // read then avoids the archive, so it succeeds even if the pack is in an offline storage class (see `isFrozen`).
      const after = await this.#segments.after(segment)?.topicsBefore();
      if (endsBy(after?.find(id), found.next)) return;
    }
    const kept = await cold.keptWith(segment, id);
    if (kept !== undefined) {
      await readSegment(kept, id, found);
      if (found.hasGap) kept.checkAgain();
      return;
    }
    const { next } = found;
    const walk = { id, next: () => found.next, limit: found.aheadLimit };
    const taking = cold.takeRuns(walk, (run, bytes) => takeRun(found, run, bytes));
    if (taking !== undefined) await taking;
    if (found.next > next) {
      found.end();
      return;
    }
    const endIndex = await coldWindowEnd(cold, segment, id, found);
    const {
      isPaused,
      hasLost,
      hasGivenUp = false,
    } = await cold.walk(segment, {
      ...walk,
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
   * Finds the segment that contains `offset`: the last segment at whose start the partition's next offset was at most
   * `offset`.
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

  /**
   * The slow path for a batch that the normal lookup did not find. Searches again using only verified data, and either
   * returns the batches or throws an error that says why they are missing.
   */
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
      ) {
        await segment.reading(() => scanWhole(segment, id, found));
      }
      if (found.batches.length > 0) return found.batches;
      // Records can be missing for several reasons, and the error must give the reason that comes first in the log. So
      // report damage in this segment only if no other reason has been found so far. Once set, `isDamaged` takes
      // precedence over skip entries and lost packs in later segments.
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
      // The wanted records were replaced by skip entries, for one of two reasons. Either the records were declared
      // permanently lost ("given up"), or a later entry removed them and this replica has not committed that entry yet.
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
 * Whether a read from `offset` can ignore everything before a given segment, because the partition has only lower
 * offsets there. `before` is the partition's state at the start of that segment.
 *
 * `before` is undefined if an earlier entry deleted the topic. The result is then false, because readers may not see
 * that deletion yet.
 */
function endsBy(before: TopicRow | undefined, offset: number): boolean {
  return before !== undefined && before.nextOffset <= offset;
}

/** The position of the segment in which a topic was created; 0 if that segment was deleted. */
function creationAt(segments: readonly Segment[], { topicId }: PartitionId): number {
  return Math.max(
    0,
    segments.findLastIndex(({ firstIndex }) => firstIndex <= topicId),
  );
}

/**
 * Binary search for the last segment that satisfies `holds`, starting at the segment in which the topic was created.
 */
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

/**
 * Returns the entry index at which a read of a cold segment should stop, or `Infinity` for no limit.
 *
 * The limit applies only if the partition's batches are interleaved with those of other partitions. Readers of these
 * partitions need the same entries from the archive. Stopping at common boundaries keeps the readers close together, so
 * that they can all use a downloaded entry before it is evicted from the cache.
 */
async function coldWindowEnd(
  cold: ColdReads,
  segment: Segment,
  id: PartitionId,
  found: FoundBatches,
): Promise<number> {
  if (found.isProbe || found.shape === undefined || segment.needsFile) return Infinity;
  const blocks = await cold.blocksFrom(segment, id, found.next);
  const rows = blocks.slice(0, INDEX_ROWS_MAX).flatMap(({ part }) => part ?? []);
  if ((interleavingOf(rows, found.shape) ?? Infinity) > limits.windowBytes) return Infinity;
  return rows[0]?.windowEnd ?? Infinity;
}

interface SparseRead {
  readonly batches: readonly FoundBatch[];
  /** Whether the segment has no further batches of the partition. */
  readonly isComplete: boolean;
}

/**
 * Whether a sorted segment has too many runs of the partition for `readSparse`. Uses only the chunk directories that
 * are already cached, so it needs no disk read.
 */
function isKnownToBeDense(segment: Segment, id: PartitionId): boolean {
  const sorted = segment.knownSortedFile;
  if (sorted === undefined) return false;
  let runs = 0;
  for (const chunk of sorted.frames.chunks) {
    runs += sorted.cachedRunsOf(chunk, id)?.length ?? 0;
    if (runs > GROUPS_MAX) return true;
  }
  return false;
}

/**
 * Prefetches the partition's batches from a segment that has only a few of them, with one disk call at a time. Reads up
 * to the remaining capacity of `found`, but does not add to it. If data is damaged or the index is missing, the result
 * is incomplete, and the caller falls back to `readSegment`.
 */
async function readSparse(
  segment: Segment,
  id: PartitionId,
  found: FoundBatches,
): Promise<SparseRead> {
  const batches: FoundBatch[] = [];
  if (segment.isCold || isKnownToBeDense(segment, id)) return { batches, isComplete: false };
  const flow = clientFlow(id, found.expectedBytes);
  const rows = await segment.indexedPartRows(id, found.next, GROUPS_MAX + 1, flow);
  if (rows === undefined || rows.length > GROUPS_MAX) return { batches, isComplete: false };
  const [first] = rows;
  const sorted = first && (await segment.sortedFile(flow));
  if (first !== undefined && sorted !== undefined) {
    const { remainingBytes: maxBytes, limitOffset, onRead } = found;
    const own = new FoundBatches(first.offset, { maxBytes, limitOffset, onRead });
    await new RunReads(segment, sorted, id, own).read();
    return { batches: own.batches, isComplete: own.wantsMore };
  }
  let bytes = 0;
  for (const group of groupsOf(rows)) {
    if (!found.wantsMore || bytes >= found.remainingBytes) return { batches, isComplete: false };
    const read = await readGroup(segment, group, id, found, true);
    if (read.isDamaged || read.isPostponed) return { batches, isComplete: false };
    for (const each of read.batches) {
      batches.push(each);
      bytes += each.batch.length;
    }
  }
  return { batches, isComplete: true };
}

/**
 * Adds the partition's batches to `found` by scanning the segment from its start, without the index. If the segment has
 * no known damage yet, the scan continues to the end and records any damage, so that it gets repaired.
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
