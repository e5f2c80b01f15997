import {
  batchBaseOffset,
  COMPACTION_LEVEL,
  DEFAULT_TOPIC_ID,
  isEmptiedBatch,
  problemOf,
  ProglogError,
} from "#base";
import { eraseRecords } from "../format/erased-batch.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { offsetsOf } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { type LogParts, removedFor } from "../parts.ts";
import { readGroup } from "../read/indexed-reads.ts";
import type { ReadBatchesOptions } from "../read/reader.ts";
import { lossesIn } from "../segment/damage.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";
import type { Segment } from "../segment/segment.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { DELETED_TOPICS, Erasures } from "../topics/erasures.ts";
import { onlyForgotten } from "../topics/forgetting.ts";
import { isRemovedIn } from "../topics/removed.ts";

/**
 * The maximum size of one read in a search for erased records. The search first reads a single batch, and increases the
 * read size for as long as the erased records are close together.
 */
const READ_BYTES_MAX = 256 * 1024;

/**
 * The erasures whose record data may still be on the disk. `ranges` have the exact erased offsets. Each of the `spans`
 * is one wider range that encloses older erasure ranges, which the topic table no longer lists individually (see
 * `topics/forgetting.ts`). Both lists are sorted.
 */
export interface Pending {
  readonly ranges: readonly KnownErasure[];
  readonly spans: readonly KnownErasure[];
}

export interface FoundErased {
  /** The segments to rewrite, oldest first. */
  readonly segments: readonly Segment[];
  /** Whether the search has confirmed for all requested erasures that their data is no longer on the disk. */
  readonly isComplete: boolean;
}

/**
 * Finds the local segments that still contain data of erased records. It has to read the records: no metadata says
 * whether a segment was rewritten after an erasure, and a repair can restore erased data.
 *
 * Within a span (see `Pending`), the exact erased offsets are no longer known. Every batch that is still stored there
 * is therefore treated as containing erased data.
 *
 * Cold segments are not searched, because the archive applies erasures to their packs itself.
 */
export class ErasedSegments {
  readonly #deps: LogParts;
  #clean = new WeakSet<KnownErasure>();
  readonly #withoutCopies = new WeakMap<Segment, number>();
  /** The entry index and append time of the oldest erasure that was still pending after the last search. */
  #oldest: { readonly index: number; readonly appendedAt: number } | undefined;

  constructor(deps: LogParts) {
    this.#deps = deps;
  }

  /** Marks all erasures as pending again. Call this after a repair, which can restore erased content. */
  lookAgain(): void {
    this.#clean = new WeakSet();
  }

  /** The committed erasures whose record data may still be on the local disk. */
  get pending(): Pending {
    const { all, forgotten } = this.#deps.committed.table.erasures;
    const isPending = (each: KnownErasure): boolean => !this.#clean.has(each);
    return { ranges: all.filter(isPending), spans: forgotten.all.filter(isPending) };
  }

  /** The age of the oldest erasure that was still pending after the last search, or 0 if there is none. */
  get oldestPendingMs(): number {
    const oldest = this.#oldest;
    // That erasure may no longer be pending, if retention has dropped it from the topic table since the last search.
    if (oldest === undefined || oldest.index < this.#oldestPendingIndex) return 0;
    return Math.max(0, this.#deps.options.clock.now() - oldest.appendedAt);
  }

  get #oldestPendingIndex(): number {
    const { ranges, spans } = this.pending;
    return ranges.concat(spans).reduce((min, { index }) => Math.min(min, index), Infinity);
  }

  /**
   * Records the time of the oldest pending erasure. It is read from the log, so that a restart does not reset the age.
   */
  async #noteOldest(): Promise<void> {
    const { segments, reader } = this.#deps;
    const index = this.#oldestPendingIndex;
    if (index === this.#oldest?.index) return;
    this.#oldest = undefined;
    if (index >= segments.active.end.index) return;
    const { end } = segments.forIndex(index) ?? segments.first;
    const entries = await reader
      .entries(index, { maxBytes: 1 })
      .catch((error: unknown) => void problemOf(error));
    // If the entry is cold or damaged, use the time of its segment's last entry, which can only underestimate the age.
    this.#oldest = { index, appendedAt: (entries?.[0] ?? end).appendedAt };
  }

  /**
   * Finds the local segments that still contain data of the `pending` erasures. If none of an erasure's data is left on
   * the disk, marks that erasure as complete, so that later searches skip it.
   */
  async find(pending: Pending, signal: AbortSignal): Promise<FoundErased> {
    const deps = this.#deps;
    const { segments, appender } = deps;
    // Store this search's results in the set that is current now. If a repair restores erased data during the search,
    // `lookAgain` replaces `#clean`, and the outdated results are discarded with the old set.
    const clean = this.#clean;
    // A leader can commit an erasure entry before writing it to its own disk. Such an erasure stays pending until a
    // later search.
    const isSought = (each: KnownErasure): boolean =>
      !clean.has(each) && each.index < segments.active.end.index;
    const ranges = pending.ranges.filter(isSought);
    const spans = pending.spans.filter(isSought);
    const erased = new ErasedOriginals(deps, new Erasures(ranges), hasErased);
    const own = spans.filter(({ topicId }) => topicId !== DELETED_TOPICS.topicId);
    const forgotten = new ErasedOriginals(deps, new Erasures(own), () => Promise.resolve(true));
    await erased.search(signal);
    await forgotten.search(signal);
    const mayBeCopied = ({ topicId }: KnownErasure): boolean =>
      topicId !== DEFAULT_TOPIC_ID && appender.control.featureLevel >= COMPACTION_LEVEL;
    const copied = { ranges: ranges.filter(mayBeCopied), spans: spans.filter(mayBeCopied) };
    const copies = await new ErasedCopies(deps, copied, this.#withoutCopies).search(signal);
    if (signal.aborted) return { segments: [], isComplete: false };
    const firstCopyIndex = copies[0]?.firstIndex ?? Infinity;
    for (const each of ranges.concat(spans)) {
      const isInCopy = mayBeCopied(each) && each.index >= firstCopyIndex;
      const isUnfinished = erased.unfinished.has(each) || forgotten.unfinished.has(each);
      if (!isInCopy && !isUnfinished) clean.add(each);
    }
    const found = [...new Set([...erased.found, ...forgotten.found, ...copies])];
    found.sort((a, b) => a.firstIndex - b.firstIndex);
    const isComplete = pending.ranges.concat(pending.spans).every((each) => clean.has(each));
    await this.#noteOldest();
    return { segments: found, isComplete };
  }
}

/** Whether a batch still stores the data of any record in the given offset ranges. Pass at least one range. */
type HasContent = typeof hasErased;

async function hasErased(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  return (await eraseRecords(batch, ranges)) !== batch;
}

/**
 * The result of checking a partition's offsets up to `end` for erased data. `isClean` is true if nothing is left to
 * erase at those offsets.
 */
interface Looked {
  readonly end: number;
  readonly isClean: boolean;
  readonly readBytes: number;
}

/**
 * One search for erased records in the partitions to which they were appended, as opposed to compacted copies. Each
 * batch is checked once, against all erasure ranges that overlap it. As soon as a batch still contains erased data, the
 * search skips the rest of that segment, because one rewrite of the segment applies all erasures.
 */
class ErasedOriginals {
  readonly found = new Set<Segment>();
  /** The erasure ranges whose record data may still be on the disk. */
  readonly unfinished = new Set<KnownErasure>();
  readonly #deps: LogParts;
  readonly #ranges: Erasures;
  readonly #hasContent: HasContent;

  constructor(deps: LogParts, ranges: Erasures, hasContent: HasContent) {
    this.#deps = deps;
    this.#ranges = ranges;
    this.#hasContent = hasContent;
  }

  async search(signal: AbortSignal): Promise<void> {
    for (const ranges of this.#ranges.byPartition()) await this.#searchPartition(ranges, signal);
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

  /** Checks the batches from the offset `from`, up to the first batch that still has content to erase. */
  async #look(erasure: KnownErasure, from: number, options: ReadBatchesOptions): Promise<Looked> {
    let end = from;
    let readBytes = 0;
    try {
      for (const { batch, segment } of await this.#read(erasure, from, options)) {
        const offsets = offsetsOf(batch);
        const { to } = offsets;
        // A segment that has become cold since the read has no local file to rewrite.
        const ranges = segment?.isCold ? [] : this.#ranges.within(erasure, offsets);
        if (ranges.length > 0 && (await this.#hasContent(batch, ranges))) {
          // This batch still contains erased data. The result has a single `isClean` flag, so it cannot mix batches
          // that need erasing with batches that do not. If this call has already checked other batches, return only
          // their range. The next call then starts at this batch.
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
      const isDamaged = this.#deps.segments.all.some((each) => lossesIn(each).length > 0);
      if (end === from) return afterError(error, { from, to: erasure.to }, isDamaged);
    }
    return { end: end > from ? end : erasure.to, isClean: true, readBytes };
  }

  /** Reads batches from an offset as they are stored, without applying erasures. */
  async #read(
    id: PartitionId,
    from: number,
    options: ReadBatchesOptions,
  ): Promise<{ readonly batch: Uint8Array; readonly segment: Segment | undefined }[]> {
    const { segments, reader, finder } = this.#deps;
    if (id.topicId === DEFAULT_TOPIC_ID) {
      const batches = await reader.batches(from, options);
      return batches.map((batch) => ({
        batch,
        segment: segments.forOffset(batchBaseOffset(batch)),
      }));
    }
    const batches = await finder.read(id, from, options);
    return batches.map(({ batch, index }) => ({ batch, segment: segments.forIndex(index) }));
  }

  /**
   * Returns the offset after the partition's last record in a segment, or 0 if it is unknown. The value is not
   * verified. If it is too high, the search skips some erasure ranges, but they stay pending and are checked again.
   */
  async #endIn(segment: Segment, id: PartitionId): Promise<number> {
    if (id.topicId === DEFAULT_TOPIC_ID) return segment.end.offset;
    const next = this.#deps.segments.after(segment);
    return next === undefined ? Infinity : ((await next.rowBefore(id))?.nextOffset ?? 0);
  }
}

/**
 * Interprets the error of a read at the offset `from`. Returns the offset at which the search continues, and whether
 * the skipped offsets count as having nothing left to erase.
 */
function afterError(error: ProglogError, { from, to }: OffsetRange, isDamaged: boolean): Looked {
  const { code, details } = error;
  // The data of damaged or unreadable records may still be on the disk, so their erasure stays pending until they are
  // repaired.
  const isGone = code === "OFFSET_OUT_OF_RANGE" || (code === "DATA_LOSS" && !isDamaged);
  const isSkipped = isGone || ("cold" in details && "to_offset" in details);
  const next = Number(details["to_offset"] ?? details["lowest"]);
  return { end: next > from ? next : to, isClean: isSkipped, readBytes: 0 };
}

/**
 * One search for erased records in compacted copies.
 *
 * Each compacted copy has its own topic id. When a newer copy replaces it, the old copy is deleted from the topic
 * table, but its batches can stay on the disk. The search therefore takes the topic ids from each segment's index, and
 * checks every id that does not belong to a current topic. A copy's batches identify their original partition, which
 * determines the erasures that apply.
 *
 * Deleted topics can contain erased records too. If the erasure span for deleted topics (`DELETED_TOPICS`) is pending,
 * the search also reports segments that have batches of such topics.
 */
class ErasedCopies {
  readonly #deps: LogParts;
  readonly #ranges: Erasures;
  readonly #spans: Erasures;
  /**
   * Sealed segments in which an earlier search found no batch of a compacted copy. That result is valid for as long as
   * the segment has the `generation` stored here.
   */
  readonly #withoutCopies: WeakMap<Segment, number>;
  /**
   * Maps the topic id of each compacted copy seen so far to the partition that it was made from. An id that turned out
   * not to be a copy maps to undefined.
   */
  readonly #origins = new Map<number, PartitionId | undefined>();

  constructor(deps: LogParts, sought: Pending, withoutCopies: WeakMap<Segment, number>) {
    this.#deps = deps;
    this.#ranges = new Erasures([...sought.ranges]);
    this.#spans = new Erasures([...sought.spans]);
    this.#withoutCopies = withoutCopies;
  }

  /** Returns the segments that still have content to erase, oldest first. */
  async search(signal: AbortSignal): Promise<Segment[]> {
    const { segments } = this.#deps;
    const all = this.#ranges.all.concat(this.#spans.all);
    const firstIndex =
      this.#deletedIndex > 0
        ? 0
        : all.reduce((first, { topicId }) => Math.min(first, topicId), Infinity);
    // Stop at the newest erasure entry. A compacted copy that is started after an erasure never contains the erased
    // data.
    const endIndex = all.reduce((last, { index }) => Math.max(last, index), 0);
    const found: Segment[] = [];
    // Iterate by entry index rather than over a list of segments, because a concurrent merge can replace segments. The
    // search can then retry at the same index instead of starting over.
    for (let index = firstIndex; index < endIndex && !signal.aborted;) {
      const from = index;
      index = await retryAfterEdits(async () => {
        const segment = segments.forIndex(from) ?? segments.first;
        const next = segments.forIndex(segment.end.index);
        const sealed = next === segment ? undefined : next;
        if (await segment.reading(() => this.#hasContent(segment, sealed))) found.push(segment);
        return sealed?.firstIndex ?? Infinity;
      });
    }
    return found;
  }

  /**
   * Deleted topics may contain erased records in the entries before this index. All their batches in those entries must
   * therefore be dropped from the disk.
   */
  get #deletedIndex(): number {
    return this.#spans.lastIndexIn(DELETED_TOPICS);
  }

  async #hasContent(segment: Segment, next: Segment | undefined): Promise<boolean> {
    const { table } = this.#deps.committed;
    const { generation, firstIndex } = segment;
    const isBeforeCopies = next !== undefined && next.head.featureLevel < COMPACTION_LEVEL;
    const lacksCopies = isBeforeCopies || this.#withoutCopies.get(segment) === generation;
    const seeksDeleted = firstIndex < this.#deletedIndex;
    if (segment.isCold || (lacksCopies && !seeksDeleted)) return false;
    const ids = (await segment.topicIds()).filter((id) => table.withId(id) === undefined);
    for (const id of ids) {
      if (await this.#copyHasContent(segment, id)) return true;
      if (this.#spans.count > 0 && (await this.#hasForgotten(segment, id))) return true;
    }
    const hasCopies = ids.some((id) => this.#origins.get(id) !== undefined);
    if (next !== undefined && !hasCopies) this.#withoutCopies.set(segment, generation);
    return false;
  }

  /**
   * Whether the segment still stores a batch of `topicId` that must be dropped because it lies in an erasure span (see
   * `Pending`). `topicId` identifies a compacted copy or a deleted topic.
   */
  async #hasForgotten(segment: Segment, topicId: number): Promise<boolean> {
    const { table } = this.#deps.committed;
    const id = { topicId, partition: 0 };
    const origin = this.#origins.get(topicId);
    if (origin === undefined) {
      const isDeleted = table.copyWithId(topicId) === undefined && !table.isIncomplete;
      return isDeleted && Math.max(topicId, segment.firstIndex) < this.#deletedIndex;
    }
    const deletedIndex = table.withId(origin.topicId) === undefined ? this.#deletedIndex : 0;
    if (Math.max(deletedIndex, this.#spans.lastIndexIn(origin)) <= topicId) return false;
    const isRemoved = isRemovedIn(removedFor(this.#deps));
    const lowestOffset = table.copyWithId(topicId)?.ownLowestOffset ?? Infinity;
    for (const row of await segment.partRows(id, 0, Infinity)) {
      if (row.offset >= lowestOffset) break;
      for (const { batch, index, to } of (await readGroup(segment, [row], id)).batches) {
        const isForgotten = onlyForgotten(isRemoved, table, index)({ ...id, origin }, to);
        if (isForgotten !== false && !isEmptiedBatch(batch)) return true;
      }
    }
    return false;
  }

  /**
   * Whether the compacted copy with the id `topicId` still has erased record data in this segment. Reads only the
   * copy's first batch, which identifies the original partition, and the batches that overlap an erasure range.
   */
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
      // `readGroup` does not return damaged batches. They are checked later, because a repair makes all erasures
      // pending again.
      for (const found of (await readGroup(segment, [row], id)).batches) {
        const { origin, batch } = found;
        if (isEmptiedBatch(batch)) continue;
        this.#origins.set(topicId, origin);
        if (origin === undefined) return false;
        if (await mayHaveErased(batch, this.#ranges.within(origin, found))) return true;
      }
    }
    return false;
  }
}

/**
 * Whether the batch may still contain data of the records in `ranges`. Returns true if the batch cannot be decoded, so
 * that the segment rewrite runs, fails on that batch and reports the error.
 */
async function mayHaveErased(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  try {
    return ranges.length > 0 && (await hasErased(batch, ranges));
  } catch (error) {
    if (error instanceof ProglogError) return true;
    throw error;
  }
}
