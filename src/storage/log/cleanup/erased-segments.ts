import {
  batchBaseOffset,
  COMPACTION_LEVEL,
  DEFAULT_TOPIC_ID,
  isEmptiedBatch,
  ProglogError,
} from "#base";
import { eraseRecords } from "../format/erased-batch.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { comparePartitions, offsetsOf } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { LogParts } from "../parts.ts";
import { readRun } from "../read/batch-finder.ts";
import type { BatchFinder } from "../read/batch-finder.ts";
import type { ReadBatchesOptions } from "../read/reader.ts";
import type { Segment } from "../segment/segment.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { Erasures } from "../topics/erasures.ts";

/** Reads begin with one batch, and grow to this size while the erased records are close together. */
const READ_BYTES_MAX = 256 * 1024;
/** Errors of reads after which the rest of a range can still be looked at. */
const SKIPPED: ReadonlySet<string> = new Set(["OFFSET_OUT_OF_RANGE", "DATA_LOSS"]);

export interface ErasedSegmentsDeps extends Pick<
  LogParts,
  "appender" | "committed" | "reader" | "segments"
> {
  readonly batchFinder: BatchFinder;
}

export interface FoundErased {
  /** The segments to rewrite, oldest first. */
  readonly segments: readonly Segment[];
  /** Whether the content of all ranges has left the disk. */
  readonly isComplete: boolean;
}

/**
 * Finds the segments that still have the content of erased records. It reads the records, because a
 * repair can bring them back, and nothing else shows whether a segment was rewritten after an erasure.
 * It passes over cold segments, whose packs the archive rewrites.
 */
export class ErasedSegments {
  readonly #deps: ErasedSegmentsDeps;
  #clean = new WeakSet<KnownErasure>();
  readonly #withoutCopies = new WeakMap<Segment, number>();

  constructor(deps: ErasedSegmentsDeps) {
    this.#deps = deps;
  }

  /** Call this after a repair. */
  lookAgain(): void {
    this.#clean = new WeakSet();
  }

  /** The ranges whose content may still be on the disk, sorted. */
  get pending(): KnownErasure[] {
    return this.#deps.committed.table.erasures.all.filter((each) => !this.#clean.has(each));
  }

  /** Searches for these ranges of `pending`. Those without content are no longer pending afterwards. */
  async find(pending: readonly KnownErasure[], signal: AbortSignal): Promise<FoundErased> {
    const { segments, appender } = this.#deps;
    // After a repair during the search, its results go to a set that is no longer used.
    const clean = this.#clean;
    // A leader can commit entries before it has written them.
    const sought = pending.filter(
      (each) => !clean.has(each) && each.index < segments.active.end.index,
    );
    const ranges = new Erasures(sought);
    const originals = new ErasedOriginals(this.#deps, ranges);
    await originals.search(signal);
    const mayBeCopied = ({ topicId }: KnownErasure): boolean =>
      topicId !== DEFAULT_TOPIC_ID && appender.control.featureLevel >= COMPACTION_LEVEL;
    const copied = new Erasures(sought.filter(mayBeCopied));
    const copies = await new ErasedCopies(this.#deps, copied, this.#withoutCopies).search(signal);
    if (signal.aborted) return { segments: [], isComplete: false };
    const firstCopyIndex = copies[0]?.firstIndex ?? Infinity;
    for (const each of sought) {
      const isInCopy = mayBeCopied(each) && each.index >= firstCopyIndex;
      if (!isInCopy && !originals.unfinished.has(each)) clean.add(each);
    }
    const found = [...new Set([...originals.found, ...copies])];
    found.sort((a, b) => a.firstIndex - b.firstIndex);
    return { segments: found, isComplete: pending.every((each) => clean.has(each)) };
  }
}

/** What one read has shown about the offsets of a partition up to `end`. */
interface Looked {
  readonly end: number;
  readonly isClean: boolean;
  readonly readBytes: number;
}

/**
 * One search for erased records in their own partitions. It looks at each batch once, with all its
 * ranges. After the first batch with content, it leaves the segment, because a rewrite erases them all.
 */
class ErasedOriginals {
  readonly found = new Set<Segment>();
  /** Ranges that may still have content. */
  readonly unfinished = new Set<KnownErasure>();
  readonly #deps: ErasedSegmentsDeps;
  readonly #ranges: Erasures;

  constructor(deps: ErasedSegmentsDeps, ranges: Erasures) {
    this.#deps = deps;
    this.#ranges = ranges;
  }

  async search(signal: AbortSignal): Promise<void> {
    const { all } = this.#ranges;
    let start = 0;
    for (const [at, erasure] of all.entries()) {
      const next = all[at + 1];
      if (next !== undefined && comparePartitions(next, erasure) === 0) continue;
      await this.#searchPartition(all.slice(start, at + 1), signal);
      start = at + 1;
    }
  }

  async #searchPartition(erasures: readonly KnownErasure[], signal: AbortSignal): Promise<void> {
    const limitOffset = (erasures.at(-1) as KnownErasure).to;
    let last: Looked & { readonly from: number } = { from: 0, end: 0, isClean: true, readBytes: 0 };
    for (const erasure of erasures) {
      if (!last.isClean && erasure.from < last.end) this.unfinished.add(erasure);
      while (last.end < erasure.to && !signal.aborted) {
        const from = Math.max(last.end, erasure.from);
        const isClose = from - last.end <= 2 * (last.end - last.from);
        const maxBytes = Math.max(1, isClose ? Math.min(4 * last.readBytes, READ_BYTES_MAX) : 0);
        const looked = await this.#look(erasure, from, { maxBytes, limitOffset });
        last = { ...looked, from };
        if (!last.isClean) this.unfinished.add(erasure);
      }
    }
  }

  /** Looks at the batches from an offset of a range on, up to the first one with content. */
  async #look(erasure: KnownErasure, from: number, options: ReadBatchesOptions): Promise<Looked> {
    let end = from;
    let readBytes = 0;
    try {
      for (const { batch, segment } of await this.#read(erasure, from, options)) {
        const offsets = offsetsOf(batch);
        const { to } = offsets;
        // The newest batches are in memory, also after their eviction.
        const ranges = segment?.isCold ? [] : this.#ranges.within(erasure, offsets);
        if (ranges.length > 0 && (await eraseRecords(batch, ranges)) !== batch) {
          // The next look begins with this batch, so that the ranges before it count as clean.
          if (end > from) break;
          if (segment === undefined) return { end: to, isClean: false, readBytes: 0 };
          this.found.add(segment);
          const segmentEnd = await this.#endIn(segment, erasure);
          return { end: Math.max(to, segmentEnd), isClean: false, readBytes: 0 };
        }
        end = to;
        readBytes += batch.length;
      }
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      if (end === from) return afterError(error, { from, to: erasure.to });
    }
    return { end: end > from ? end : erasure.to, isClean: true, readBytes };
  }

  /** The batches from an offset on as they are on the disk. */
  async #read(
    id: PartitionId,
    from: number,
    options: ReadBatchesOptions,
  ): Promise<{ readonly batch: Uint8Array; readonly segment: Segment | undefined }[]> {
    const { segments, reader, batchFinder } = this.#deps;
    if (id.topicId === DEFAULT_TOPIC_ID) {
      const batches = await reader.batches(from, options);
      return batches.map((batch) => ({
        batch,
        segment: segments.forOffset(batchBaseOffset(batch)),
      }));
    }
    const batches = await batchFinder.read(id, from, options);
    return batches.map(({ batch, index }) => ({ batch, segment: segments.forIndex(index) }));
  }

  /**
   * The offset at which a partition ends in a segment; 0 if it is unknown. It needs no checksum: ranges
   * that are passed over stay pending.
   */
  async #endIn(segment: Segment, id: PartitionId): Promise<number> {
    if (id.topicId === DEFAULT_TOPIC_ID) return segment.end.offset;
    const next = this.#deps.segments.after(segment);
    return next === undefined ? Infinity : ((await next.rowBefore(id))?.nextOffset ?? 0);
  }
}

/** Where a search continues after it has failed at the start of a range. */
function afterError({ code, details }: ProglogError, { from, to }: OffsetRange): Looked {
  // Damaged records are looked at again after their repair.
  const isSkipped = SKIPPED.has(code) || ("cold" in details && "to_offset" in details);
  const next = Number(details["to_offset"] ?? details["lowest"]);
  return { end: next > from ? next : to, isClean: isSkipped, readBytes: 0 };
}

/**
 * One search for erased records in the copies that compaction has made. No table remembers former
 * copies, but their batches stay on the disk like other removed ones, and name their origin. So this
 * looks at each topic in a segment's index that is no topic of clients now.
 */
class ErasedCopies {
  readonly #deps: ErasedSegmentsDeps;
  readonly #ranges: Erasures;
  /** Sealed segments in which earlier searches have found no copy, with their `life` at that time. */
  readonly #withoutCopies: WeakMap<Segment, number>;
  /** The origins of the topics that were seen; undefined for one that is no copy. */
  readonly #origins = new Map<number, PartitionId | undefined>();

  constructor(deps: ErasedSegmentsDeps, ranges: Erasures, withoutCopies: WeakMap<Segment, number>) {
    this.#deps = deps;
    this.#ranges = ranges;
    this.#withoutCopies = withoutCopies;
  }

  /** The segments with content, oldest first. */
  async search(signal: AbortSignal): Promise<Segment[]> {
    const { all } = this.#ranges;
    const firstIndex = all[0]?.topicId ?? Infinity;
    // A copy that begins after an erasure does not get its content.
    const endIndex = all.reduce((last, { index }) => Math.max(last, index), 0);
    const segments = [...this.#deps.segments.all];
    const found: Segment[] = [];
    for (const [at, segment] of segments.entries()) {
      if (segment.firstIndex >= endIndex || signal.aborted) break;
      if (segment.end.index <= firstIndex) continue;
      if (await segment.reading(() => this.#hasContent(segment, segments[at + 1])))
        found.push(segment);
    }
    return found;
  }

  async #hasContent(segment: Segment, next: Segment | undefined): Promise<boolean> {
    const { segments, committed } = this.#deps;
    const { table } = committed;
    const { life } = segment;
    const isBeforeCopies = next !== undefined && next.head.featureLevel < COMPACTION_LEVEL;
    if (segment.isCold || isBeforeCopies || this.#withoutCopies.get(segment) === life) return false;
    // Retention has deleted it during the search.
    if (segment.firstIndex < segments.first.firstIndex) return false;
    const ids = (await segment.topicIds()).filter((id) => table.withId(id) === undefined);
    for (const id of ids) if (await this.#copyHasContent(segment, id)) return true;
    const hasCopies = ids.some((id) => this.#origins.get(id) !== undefined);
    if (next !== undefined && !hasCopies) this.#withoutCopies.set(segment, life);
    return false;
  }

  /** Reads only the first batch of a topic, and those with erased offsets. */
  async #copyHasContent(segment: Segment, topicId: number): Promise<boolean> {
    const id = { topicId, partition: 0 };
    const rows = await segment.partRows(id, 0, Infinity);
    for (const [at, row] of rows.entries()) {
      if (this.#origins.has(topicId)) {
        const origin = this.#origins.get(topicId);
        if (origin === undefined) return false;
        const range = { from: row.offset, to: rows[at + 1]?.offset ?? Infinity };
        if (this.#ranges.within(origin, range).length === 0) continue;
      }
      // Damaged batches are looked at after their repair.
      for (const found of (await readRun(segment, [row], id)).batches) {
        const { origin, batch } = found;
        if (isEmptiedBatch(batch)) continue;
        this.#origins.set(topicId, origin);
        if (origin === undefined) return false;
        if (await hasContent(batch, this.#ranges.within(origin, found))) return true;
      }
    }
    return false;
  }
}

/** If a batch cannot be decoded, the rewrite fails too, and reports it. */
async function hasContent(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  try {
    return ranges.length > 0 && (await eraseRecords(batch, ranges)) !== batch;
  } catch (error) {
    if (error instanceof ProglogError) return true;
    throw error;
  }
}
