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

/** Reads begin with one batch, and grow to this size while the erased records are close together. */
const READ_BYTES_MAX = 256 * 1024;

/** Pending erased ranges, and spans of forgotten ranges (see `topics/forgetting.ts`). Both lists are sorted. */
export interface Pending {
  readonly ranges: readonly KnownErasure[];
  readonly spans: readonly KnownErasure[];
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
 * In a span of forgotten ranges, each batch that is still there counts as content.
 *
 * Cold segments are skipped, because the archive rewrites their packs itself.
 */
export class ErasedSegments {
  readonly #deps: LogParts;
  #clean = new WeakSet<KnownErasure>();
  readonly #withoutCopies = new WeakMap<Segment, number>();
  /** The entry of the oldest erasure that the last search has left pending. */
  #oldest: { readonly index: number; readonly appendedAt: number } | undefined;

  constructor(deps: LogParts) {
    this.#deps = deps;
  }

  /** Marks all erasures as pending again. Call this after a repair, which can restore erased content. */
  lookAgain(): void {
    this.#clean = new WeakSet();
  }

  /** The ranges whose content may still be on the disk. */
  get pending(): Pending {
    const { all, forgotten } = this.#deps.committed.table.erasures;
    const isPending = (each: KnownErasure): boolean => !this.#clean.has(each);
    return { ranges: all.filter(isPending), spans: forgotten.all.filter(isPending) };
  }

  /** The age of the oldest erasure that the last search has left pending; 0 without one. */
  get oldestPendingMs(): number {
    const oldest = this.#oldest;
    // Retention can have dropped that erasure since the search.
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
    // If the entry is cold or damaged, the end of its segment gives a lower bound of the age.
    this.#oldest = { index, appendedAt: (entries?.[0] ?? end).appendedAt };
  }

  /** Searches the disk for the `pending` ranges. A range whose content is not found is no longer pending. */
  async find(pending: Pending, signal: AbortSignal): Promise<FoundErased> {
    const deps = this.#deps;
    const { segments, appender } = deps;
    // Capture the set: a concurrent repair replaces `#clean`, which discards the results of this search.
    const clean = this.#clean;
    // Skip unwritten erasures: a leader can commit entries before it has written them.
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

/** Whether a batch still has record content in the given ranges, which must not be empty. */
type HasContent = typeof hasErased;

async function hasErased(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  return (await eraseRecords(batch, ranges)) !== batch;
}

/** The result of one read, which has checked a partition's offsets up to `end`. */
interface Looked {
  readonly end: number;
  readonly isClean: boolean;
  readonly readBytes: number;
}

/**
 * One search for erased records in their own partitions. It looks at each batch once, with all its ranges. After the
 * first batch with content, it skips the rest of the segment, because one rewrite applies all erasures.
 */
class ErasedOriginals {
  readonly found = new Set<Segment>();
  /** Ranges that may still have content. */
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
        // Ignore batches of an evicted segment, which the tail cache can still return.
        const ranges = segment?.isCold ? [] : this.#ranges.within(erasure, offsets);
        if (ranges.length > 0 && (await this.#hasContent(batch, ranges))) {
          // Leave this batch to the next call, so that the ranges before it are reported as clean.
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
   * The offset at which a partition ends in a segment; 0 if it is unknown. The value need not be verified, because
   * skipped ranges stay pending.
   */
  async #endIn(segment: Segment, id: PartitionId): Promise<number> {
    if (id.topicId === DEFAULT_TOPIC_ID) return segment.end.offset;
    const next = this.#deps.segments.after(segment);
    return next === undefined ? Infinity : ((await next.rowBefore(id))?.nextOffset ?? 0);
  }
}

/** Where a search continues after it has failed at the start of a range. */
function afterError(error: ProglogError, { from, to }: OffsetRange, isDamaged: boolean): Looked {
  const { code, details } = error;
  // Damaged or unreadable records can still have their content, so they stay pending until their repair.
  const isGone = code === "OFFSET_OUT_OF_RANGE" || (code === "DATA_LOSS" && !isDamaged);
  const isSkipped = isGone || ("cold" in details && "to_offset" in details);
  const next = Number(details["to_offset"] ?? details["lowest"]);
  return { end: next > from ? next : to, isClean: isSkipped, readBytes: 0 };
}

/**
 * Searches once for erased records in the copies that compaction has made. Previous copies are in no topic table, but
 * their batches stay on the disk like other removed batches, and name their origin. So the search checks each id in a
 * segment's index that is not the id of a current topic. For the span of deleted topics, ids that do not belong to a
 * copy count too.
 */
class ErasedCopies {
  readonly #deps: LogParts;
  readonly #ranges: Erasures;
  readonly #spans: Erasures;
  /** Sealed segments in which earlier searches have found no copy, with their `generation` at that time. */
  readonly #withoutCopies: WeakMap<Segment, number>;
  /** The origin of each topic id seen so far; undefined if the id does not belong to a copy. */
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
    // Stop at the last erasure, because a copy that begins after an erasure never contains the erased content.
    const endIndex = all.reduce((last, { index }) => Math.max(last, index), 0);
    const found: Segment[] = [];
    // Iterate by entry index, so that after a merge only the merged segments are searched again.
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

  /** All batches of deleted topics before this entry index must be removed from the disk. */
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

  /** Whether a copy or a deleted topic has a batch in the segment that falls within a span of forgotten erasures. */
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

  /** Whether a copy still has content to erase. Reads only its first batch, and the batches with erased offsets. */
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
      // Damaged batches are skipped here, and checked after their repair.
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

/** An undecodable batch counts as having content, so that the rewrite runs, fails on it and reports the error. */
async function mayHaveErased(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  try {
    return ranges.length > 0 && (await hasErased(batch, ranges));
  } catch (error) {
    if (error instanceof ProglogError) return true;
    throw error;
  }
}
