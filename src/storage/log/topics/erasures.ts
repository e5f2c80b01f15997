import {
  claimedInflatedBytes,
  ENTRY_TYPE,
  firstIndexWhere,
  getU32,
  getU64,
  invalid,
  isCompressed,
  limitError,
  offsetOutOfRange,
  ProglogError,
  putU32,
  putU64,
  withFetches,
} from "#base";
import type { Entry, Isolation } from "#base";
import { isUnreadable } from "#storage/compression";
import * as baseLimits from "../../../base/limits.ts";
import { withPayload } from "../format/entry.ts";
import { dropRecords, eraseRecords, isErasable } from "../format/erased-batch.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import {
  comparePartitions,
  DEFAULT_PARTITION,
  originalPartBytes,
  offsetsOf,
  partsIn,
  payloadWithParts,
} from "../format/topic-entry.ts";
import type { Erasure, PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { PartitionMap } from "./partition-map.ts";

const ROW_BYTES = 40;
const ROW_KIND = { range: 0, span: 1 } as const;

/**
 * The single range in `Erasures.forgotten` that stands for all erasures in deleted topics. It has a made-up topic id.
 * Without it, each deleted partition would occupy its own row there forever.
 */
export const DELETED_TOPICS: Erasure = {
  topicId: Number.MAX_SAFE_INTEGER,
  partition: 0,
  from: 0,
  to: 1,
};

/** An erased offset range, with the index of the log entry that erased it. */
export interface KnownErasure extends Erasure {
  readonly index: number;
}

/**
 * The offset ranges of the erased records in all partitions. Reads use these ranges to filter out erased data, which
 * may still be on disk, or may be written to disk again by a repair.
 */
export class Erasures {
  /** Sorted by partition and offset. Ranges neither overlap nor touch. */
  #all: KnownErasure[];
  #forgotten: Erasures | undefined;

  /** `all` must already be sorted and disjoint, such as ranges taken in order from another table. */
  constructor(all: KnownErasure[] = [], forgotten?: Erasures) {
    this.#all = all;
    this.#forgotten = forgotten;
  }

  get count(): number {
    return this.#all.length;
  }

  get all(): readonly KnownErasure[] {
    return this.#all;
  }

  /**
   * A summary of the finished erasures whose exact ranges were dropped (see `forgetting.ts`). Each partition has at
   * most one *span*, which covers all those ranges and has the highest of their entry indexes.
   */
  get forgotten(): Erasures {
    return (this.#forgotten ??= new Erasures());
  }

  /** Yields the ranges grouped by partition. */
  *byPartition(): Generator<readonly KnownErasure[]> {
    // Iterate over a copy, because ranges can be added while the caller awaits between partitions.
    const all = [...this.#all];
    let start = 0;
    for (const [at, range] of all.entries()) {
      const next = all[at + 1];
      if (next !== undefined && comparePartitions(next, range) === 0) continue;
      yield all.slice(start, at + 1);
      start = at + 1;
    }
  }

  add({ topicId, partition, from, to, index }: KnownErasure): void {
    const erasure = { topicId, partition, from, to, index };
    const touched = this.#touching(erasure);
    const first = this.#all[touched.start];
    const isKnown = touched.end > touched.start && first !== undefined && covers(first, erasure);
    // An existing range already covers these offsets, so leave it and its entry index unchanged. The records were
    // erased earlier, and their data may already be gone from the disk.
    if (isKnown) return;
    const merged = hullOf([erasure, ...this.#all.slice(touched.start, touched.end)]);
    this.#all.splice(touched.start, touched.end - touched.start, merged);
  }

  /** Whether the list has exactly this range, with the same entry index. */
  has(range: KnownErasure): boolean {
    return this.#findExact(range)?.index === range.index;
  }

  #findExact(range: Erasure): KnownErasure | undefined {
    const known = this.#all[this.#firstEndingAt(range, range.from + 1)];
    const isSame =
      known?.from === range.from && known.to === range.to && comparePartitions(known, range) === 0;
    return isSame ? known : undefined;
  }

  /** The number of ranges that there would be after adding `erasure`. */
  countWith(erasure: Erasure): number {
    const { start, end } = this.#touching(erasure);
    return this.count + 1 - (end - start);
  }

  /**
   * Applies the entry at `index`, which declares that these erasure ranges are no longer needed (see `forgetting.ts`).
   * Deletes each range, and widens its partition's summary range in `forgotten` to cover it. A range that a later
   * erasure has extended is not deleted, because the later erasure still needs it.
   */
  forget(ranges: readonly Erasure[], index: number, exists: (id: PartitionId) => boolean): void {
    const spans = new PartitionMap<KnownErasure>();
    const widen = (range: Erasure, lastIndex: number): void => {
      const { topicId, partition, from, to } = exists(range) ? range : DELETED_TOPICS;
      const added = { topicId, partition, from, to, index: lastIndex };
      spans.set(added, hullOf([spans.get(added) ?? added, added]));
    };
    for (const span of this.forgotten.all) widen(span, span.index);
    const gone = new Set<KnownErasure>();
    for (const range of ranges) {
      const known = this.#findExact(range);
      if (known !== undefined) gone.add(known);
      // If `#all` has no matching range, the index of the original erasure entry is unknown, so use `index` instead.
      // This happens in two cases:
      // - After a truncation, an embedded log appends a span of `forgotten` again if its latest erasure was removed.
      // - A leader of release 0.6.0 or earlier appended this entry although the range had changed in the meantime.
      widen(range, known?.index ?? index);
    }
    this.#all = this.#all.filter((each) => !gone.has(each));
    this.#forgotten = new Erasures([...spans].sort(comparePartitions));
  }

  /**
   * Drops the ranges, including those in `forgotten`, whose erasure entry precedes the new log start `index`. Only
   * old entries do this (see `dropsErasures`), because a segment or a backup can still have the content.
   */
  removeBefore(index: number): void {
    this.#forgotten?.removeBefore(index);
    if (this.#all.some((each) => each.index < index)) {
      this.#all = this.#all.filter((each) => each.index >= index);
    }
  }

  /** Returns the partition's erasure ranges that overlap or adjoin the given offsets, without trimming them to fit. */
  touching({ topicId, partition }: PartitionId, from: number, to: number): KnownErasure[] {
    const { start, end } = this.#touching({ topicId, partition, from, to });
    return this.#all.slice(start, end);
  }

  /** The positions in the list of the ranges that overlap or adjoin `erasure`. */
  #touching(erasure: Erasure): { readonly start: number; readonly end: number } {
    const start = this.#firstEndingAt(erasure, erasure.from);
    let end = start;
    for (; end < this.#all.length; end++) {
      const next = this.#all[end] as Erasure;
      if (comparePartitions(next, erasure) !== 0 || next.from > erasure.to) break;
    }
    return { start, end };
  }

  /** The erased offsets of a partition from `from` up to but not including `to`. */
  within(id: PartitionId, { from, to }: OffsetRange): OffsetRange[] {
    const found: OffsetRange[] = [];
    for (let at = this.#firstEndingAt(id, from + 1); at < this.#all.length; at++) {
      const next = this.#all[at] as Erasure;
      if (comparePartitions(next, id) !== 0 || next.from >= to) break;
      found.push({ from: Math.max(from, next.from), to: Math.min(to, next.to) });
    }
    return found;
  }

  /**
   * Returns the entry index of the latest erasure that overlaps the given offsets (default: the whole partition), or 0
   * if there is none. The summary ranges in `forgotten` are searched too.
   */
  lastIndexIn(id: PartitionId, { from, to }: OffsetRange = { from: 0, to: Infinity }): number {
    let index = this.#forgotten?.lastIndexIn(id, { from, to }) ?? 0;
    for (let at = this.#firstEndingAt(id, from + 1); at < this.#all.length; at++) {
      const next = this.#all[at] as KnownErasure;
      if (comparePartitions(next, id) !== 0 || next.from >= to) break;
      index = Math.max(index, next.index);
    }
    return index;
  }

  /** Returns the index in `#all` of the partition's first erasure range that ends at or after `offset`. */
  #firstEndingAt(id: PartitionId, offset: number): number {
    return firstIndexWhere(this.#all.length, (at) => {
      const row = this.#all[at] as Erasure;
      return (comparePartitions(row, id) || row.to - offset) >= 0;
    });
  }

  /** The size of `encode()`. */
  get encodedBytes(): number {
    const rows = this.count + this.forgotten.count;
    return rows === 0 ? 0 : rows * ROW_BYTES + 4;
  }

  /**
   * Writes one row per erasure range, then one per span in `forgotten`, then the row count as u32. Writes nothing if
   * there are no rows.
   *
   * Row: topic id u64 · partition u32 · kind u32 (0: range, 1: span) · first offset u64 · exclusive end offset u64 ·
   * entry index u64.
   */
  encodeInto(bytes: Uint8Array, start: number): void {
    const rows = this.#all.concat(this.forgotten.all);
    if (rows.length === 0) return;
    let at = start;
    for (const [row, { topicId, partition, from, to, index }] of rows.entries()) {
      putU64(bytes, at, topicId);
      putU32(bytes, at + 8, partition);
      putU32(bytes, at + 12, row < this.count ? ROW_KIND.range : ROW_KIND.span);
      putU64(bytes, at + 16, from);
      putU64(bytes, at + 24, to);
      putU64(bytes, at + 32, index);
      at += ROW_BYTES;
    }
    putU32(bytes, at, rows.length);
  }

  /** Reads the ranges at the end of `bytes`. Returns where they begin; undefined if malformed. */
  restoreFromEnd(bytes: Uint8Array): number | undefined {
    const start = erasuresStart(bytes);
    if (start < 0) return undefined;
    const count = getU32(bytes, bytes.length - 4);
    this.#all = Array.from({ length: count }, (_, row) => {
      const at = start + row * ROW_BYTES;
      return {
        topicId: getU64(bytes, at),
        partition: getU32(bytes, at + 8),
        from: getU64(bytes, at + 16),
        to: getU64(bytes, at + 24),
        index: getU64(bytes, at + 32),
      };
    });
    const isSpan = (row: number): boolean =>
      getU32(bytes, start + row * ROW_BYTES + 12) === ROW_KIND.span;
    this.#forgotten = new Erasures(this.#all.splice(firstIndexWhere(count, isSpan)));
    return start;
  }

  clear(): void {
    this.#all = [];
    this.#forgotten = undefined;
  }
}

/**
 * Combines a partition's erasure ranges into the smallest range that covers them all. It gets the highest entry index.
 */
export function hullOf(ranges: readonly KnownErasure[]): KnownErasure {
  return ranges.reduce(({ topicId, partition, from, to, index }, next) => ({
    topicId,
    partition,
    from: Math.min(from, next.from),
    to: Math.max(to, next.to),
    index: Math.max(index, next.index),
  }));
}

/** Where the encoded ranges at the end of `bytes` begin; negative if they are malformed. */
export function erasuresStart(bytes: Uint8Array): number {
  return bytes.length < 4 ? -1 : bytes.length - 4 - getU32(bytes, bytes.length - 4) * ROW_BYTES;
}

function covers(range: OffsetRange, { from, to }: OffsetRange): boolean {
  return range.from <= from && to <= range.to;
}

/**
 * Validates an erasure request. Throws `OFFSET_OUT_OF_RANGE` if it extends past the last record, and
 * `RESOURCE_EXHAUSTED` if the log already tracks too many erasure ranges. Offsets below `lowestOffset` are accepted,
 * because deleted records may still be on disk.
 */
export function checkErasure(
  records: { readonly lowestOffset: number; readonly highWatermark: number },
  erasure: Erasure,
  erasures: Erasures,
): void {
  const { from, to } = erasure;
  const { lowestOffset, highWatermark } = records;
  for (const offset of [from, to]) {
    if (Number.isSafeInteger(offset) && offset >= 0) continue;
    throw invalid(`an offset must be a non-negative integer, not ${offset}`);
  }
  if (from >= to) {
    throw invalid(`there are no records from offset ${from} up to but not including ${to}`);
  }
  if (to - from > baseLimits.batchRecordsMax) {
    const message = `at most ${baseLimits.batchRecordsMax} records can be erased at once, not ${to - from}`;
    throw invalid(message);
  }
  if (to > highWatermark) throw offsetOutOfRange(to - 1, { lowestOffset, highWatermark });
  checkErasureCapacity(erasures, erasures.countWith(erasure) - erasures.count);
}

/** Throws `RESOURCE_EXHAUSTED` if adding `count` erasure ranges would exceed `erasedRangesMax`. */
export function checkErasureCapacity(erasures: Erasures, count: number): void {
  if (count <= 0 || erasures.count + count <= limits.erasedRangesMax) return;
  throw limitError(
    "erased_ranges",
    `this log already tracks ${erasures.count} ranges of erased records, and ${count} more would exceed the limit of ${limits.erasedRangesMax}. A range counts towards the limit as long as its records are stored: erase fewer, wider ranges, or wait until retention or compaction has removed records that were erased earlier`,
  );
}

/** The subset of a partition reader that the erasure code needs. */
export interface ErasedRecords {
  readonly lowestOffset: number;
  readBatches(
    offset: number,
    options: { maxBytes: number; limitOffset: number; isolation: Isolation },
  ): Promise<Uint8Array[]>;
}

/**
 * Performs a dry run of an erasure, and throws the error of `eraseRecords` if a batch cannot be re-encoded without the
 * erased records. Call this before appending the erasure, because it cannot be undone.
 */
export async function tryErasure(records: ErasedRecords, range: OffsetRange): Promise<void> {
  for (let from = Math.max(range.from, records.lowestOffset); from < range.to;) {
    // Read uncommitted, because records of open and aborted transactions can be erased too.
    const isolation = "uncommitted" as const;
    const options = { maxBytes: baseLimits.readChunkBytes, limitOffset: range.to, isolation };
    let batches: Uint8Array[];
    try {
      batches = await withFetches(records.readBatches.bind(records, from, options));
    } catch (error) {
      // Earlier releases allowed erasing part of a batch that cannot be decoded, after which reads of that batch fail.
      // Accept the new erasure only if it covers the whole batch.
      if (!isUnreadable(error)) throw error;
      from = Number(error.details["to_offset"]);
      if (range.from <= Number(error.details["from_offset"]) && from <= range.to) continue;
      throw error;
    }
    for (const batch of batches) {
      await eraseRecords(batch, [range]);
      from = offsetsOf(batch).to;
    }
  }
}

/**
 * Returns the batches with the content of erased records removed. The result may omit later batches, but always
 * includes the first. It ends after the first compressed batch that must be re-encoded, because that is slow. Errors of
 * `eraseRecords` are thrown only for the first batch.
 */
export async function withoutErased(
  id: PartitionId & { readonly lowestOffset: number },
  batches: Uint8Array[],
  erasures: Erasures,
): Promise<Uint8Array[]> {
  // During the read, these batches may have been removed and their erasure ranges dropped from the table (see
  // `forgetting.ts`). Returning the batches could then expose erased data, so fail the read.
  if (erasures.forgotten.count > 0 && batches[0] !== undefined) {
    const { from, to } = offsetsOf(batches[0]);
    const { lowestOffset } = id;
    if (to <= lowestOffset) throw offsetOutOfRange(from, { lowestOffset });
  }
  if (erasures.count === 0) return batches;
  const left: Uint8Array[] = [];
  for (const batch of batches) {
    const erasing = eraseIn(id, batch, erasures);
    if (!(erasing instanceof Promise)) {
      left.push(erasing);
      continue;
    }
    // If a later batch fails, return the batches before it. The next read then gets the error.
    const erased = await (left.length === 0 ? erasing : erasing.catch(() => undefined));
    if (erased === undefined) break;
    left.push(erased);
    const isLarge = claimedInflatedBytes(batch) > baseLimits.smallInflatedBytesMax;
    if (isCompressed(batch) && (erased !== batch || isLarge)) break;
  }
  return left;
}

/**
 * Filters the erased records out of `batches`, which were read starting at `offset`, and leaves gaps in the offsets.
 * Erased records below `offset` are filtered too, because some clients deserialize the whole first batch.
 *
 * Once `smallInflatedBytesMax` bytes have been decompressed, the remaining batches are left out of the result. The
 * first batch is always processed.
 */
export async function skipErased(
  id: PartitionId,
  batches: readonly Uint8Array[],
  offset: number,
  erasures: Erasures,
): Promise<readonly Uint8Array[]> {
  // Look up the erasure ranges before any `await`. They could be dropped from the table in the meantime (see
  // `forgetting.ts`), and the erased records would then be returned unfiltered.
  const erased = batches.map((batch) =>
    isErasable(batch) ? erasures.within(id, offsetsOf(batch)) : [],
  );
  const left: Uint8Array[] = [];
  let inflatedBytes = 0;
  for (const [at, batch] of batches.entries()) {
    const ranges = erased[at] ?? [];
    if (ranges.length === 0) {
      left.push(batch);
      continue;
    }
    left.push(...(await dropRecords(batch, ranges, offset)));
    if (isCompressed(batch)) inflatedBytes += claimedInflatedBytes(batch);
    if (inflatedBytes >= baseLimits.smallInflatedBytesMax) break;
  }
  return left;
}

function eraseIn(
  id: PartitionId,
  batch: Uint8Array,
  erasures: Erasures,
): Uint8Array | Promise<Uint8Array> {
  const ranges = isErasable(batch) ? erasures.within(id, offsetsOf(batch)) : [];
  return ranges.length === 0 ? batch : eraseRecords(batch, ranges);
}

/**
 * Returns a copy of the entry with the content of erased records removed, or undefined if the entry contains no erased
 * record. The payload is copied synchronously, so the caller may reuse its buffer immediately.
 */
export function entryWithoutErased(entry: Entry, erasures: Erasures): Promise<Entry> | undefined {
  if (erasures.count === 0) return undefined;
  const { type, payload } = entry;
  const isConcerned = (id: PartitionId, batch: Uint8Array): boolean =>
    isErasable(batch) && erasures.within(id, offsetsOf(batch)).length > 0;
  const copy = (): Entry => withPayload(entry, new Uint8Array(payload));
  if (type === ENTRY_TYPE.records) {
    return isConcerned(DEFAULT_PARTITION, payload) ? recordsWithout(copy(), erasures) : undefined;
  }
  const isWanted = partsIn(entry).some((part) => isConcerned(part.origin ?? part, part.batch));
  return isWanted ? partsWithout(copy(), erasures) : undefined;
}

async function recordsWithout(entry: Entry, erasures: Erasures): Promise<Entry> {
  return withPayload(entry, await eraseIn(DEFAULT_PARTITION, entry.payload, erasures));
}

async function partsWithout(entry: Entry, erasures: Erasures): Promise<Entry> {
  const parts = await Promise.all(
    partsIn(entry).map(async (part) => {
      const { topicId, partition, origin } = part;
      const batch = await eraseIn(origin ?? part, part.batch, erasures);
      return { topicId, partition, batch, formerBytes: originalPartBytes(part), origin };
    }),
  );
  const payload = payloadWithParts(entry, parts);
  // Re-encoding can make the entry larger. Allow it to exceed the normal size limit only if the original was a large
  // entry, which is the only evidence available here that the log's feature level supports large entries.
  const wasLarge =
    parts.reduce((sum, part) => sum + part.formerBytes, 0) > baseLimits.batchBytesMax;
  const bytesMax = wasLarge ? baseLimits.largeEntryBytesMax : baseLimits.entryPayloadBytesMax;
  if (payload.length <= bytesMax) return withPayload(entry, payload);
  const message = `entry ${entry.index} is too large when re-encoded without its erased records`;
  throw new ProglogError("UNSUPPORTED_COMPRESSION", message);
}
