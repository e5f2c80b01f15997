import type { Random, RecordCursor } from "#base";
import type { OffsetRange } from "#storage/log";
import { Bitmap, emptyBitmap } from "./bitmap.ts";
import type { BitmapState } from "./bitmap.ts";
import { emptyKeyTable, KeyTable, TABLE_FULL } from "./key-table.ts";
import type { KeyTableState } from "./key-table.ts";
import type { CompactionLimits } from "./options.ts";
import type { Resizable } from "./resizable.ts";

export interface MarkingRules extends Pick<CompactionLimits, "stepBytes"> {
  /**
   * The partition's lowest offset. Records below it are already deleted, although the first batch may still contain
   * some.
   */
  readonly lowestOffset: number;
  /** The first uncompacted offset. Records below it come from the compacted copy that the previous round wrote. */
  readonly ownLowestOffset: number;
  /** Tombstones below this offset are removed. */
  readonly expiredOffset: number;
  /**
   * Tombstones at or above this offset count as new: their `delete.retention.ms` timer has not started. It starts only
   * after compaction has written them to a compacted copy.
   */
  readonly newTombstonesOffset: number;
  /** The offset ranges of erased records, in ascending order. */
  readonly erased: readonly OffsetRange[];
}

/** The statistics from marking. Sizes are uncompressed record sizes. */
export interface Tally {
  keptRecords: number;
  removedRecords: number;
  keptBytes: number;
  recordBytes: number;
  /** The number of surviving keyless records, excluding those that an earlier compaction already copied. */
  newKeylessRecords: number;
  hasNewTombstone: boolean;
  passes: number;
}

/** The progress of `Marking`, as plain data. Records are numbered from 0, in the order of their offsets. */
export interface MarkingState {
  readonly table: KeyTableState;
  /** The records that compaction will remove, by record number. */
  readonly removed: BitmapState;
  readonly tally: Tally;
  belowLowest: number;
}

export function beginMarking(
  limits: Pick<CompactionLimits, "keyTableBytesMax" | "recordsMax">,
  random: Random,
): MarkingState {
  return {
    table: emptyKeyTable(limits.keyTableBytesMax, random),
    removed: emptyBitmap(limits.recordsMax),
    tally: {
      keptRecords: 0,
      removedRecords: 0,
      keptBytes: 0,
      recordBytes: 0,
      newKeylessRecords: 0,
      hasNewTombstone: false,
      passes: 1,
    },
    belowLowest: 0,
  };
}

export function buffersOf({ table, removed }: MarkingState): Resizable[] {
  return [table.slotMemory, table.wordMemory, removed.memory];
}

/**
 * Finds the records that a compaction round removes, and *marks* them in a bitmap: records with a later record for the
 * same key, erased records, and expired tombstones.
 *
 * If the keys do not all fit into the key table, marking takes several passes. The caller must supply the same batches
 * in the same order in each pass. A mark stays valid even if its key is later evicted from the table, so a full table
 * never forces a pass to restart.
 *
 * All progress is stored in the `MarkingState`, so another instance can take over between two batches.
 */
export class Marking {
  readonly #rules: MarkingRules;
  readonly #state: MarkingState;
  readonly #table: KeyTable;
  readonly #removed: Bitmap;
  /** The index in `rules.erased` of the first range that contains or follows the current record. */
  #erasedAt = 0;

  constructor(rules: MarkingRules, state: MarkingState) {
    this.#rules = rules;
    this.#state = state;
    this.#table = new KeyTable(state.table);
    this.#removed = new Bitmap(state.removed);
  }

  get usedBytes(): number {
    return this.#table.usedBytes + this.#state.removed.memory.byteLength;
  }

  get needsAnotherPass(): boolean {
    return !this.#table.isLastHashRange;
  }

  /**
   * Processes one batch. `firstRecord` is the record number of its first record. Yields the work done, in bytes. If the
   * cursor throws, the batch is only partly processed, and the bitmap of removed records must be discarded.
   */
  *take(cursor: RecordCursor, firstRecord: number): Generator<number, void> {
    const { stepBytes } = this.#rules;
    let record = firstRecord;
    let workBytes = 0;
    for (let unread = cursor.unreadBytes; cursor.next(); unread = cursor.unreadBytes) {
      const bytes = unread - cursor.unreadBytes;
      while (!this.#mark(cursor, record, bytes)) {
        yield* this.#table.ensureCapacity(cursor.keyEnd - cursor.keyStart);
      }
      record += 1;
      workBytes += bytes;
      if (workBytes < stepBytes) continue;
      yield workBytes;
      workBytes = 0;
    }
    yield workBytes;
  }

  /** Begins the next pass, and yields the work done, in bytes. */
  *nextPass(): Generator<number, void> {
    const { tally, table } = this.#state;
    tally.keptBytes += table.recordBytes;
    tally.passes += 1;
    this.#erasedAt = 0;
    yield* this.#table.nextHashRange();
  }

  /**
   * Completes and returns the statistics. Call this once, with the number of records that each pass reads. If the last
   * pass has not run, `keptBytes` is extrapolated from the keys processed so far.
   */
  finish(recordCount: number): Readonly<Tally> {
    const { tally, removed, belowLowest } = this.#state;
    tally.keptBytes += this.#table.remainingRecordBytes;
    tally.keptRecords = recordCount - removed.count;
    tally.removedRecords = removed.count - belowLowest;
    return tally;
  }

  /**
   * Processes one record. Returns false and changes nothing if its key does not fit into the key table. The caller must
   * then call `ensureCapacity` and retry.
   */
  #mark(cursor: RecordCursor, record: number, bytes: number): boolean {
    const { offset, keyStart } = cursor;
    const { lowestOffset, ownLowestOffset, expiredOffset, newTombstonesOffset } = this.#rules;
    const { tally } = this.#state;
    const isFirstPass = tally.passes === 1;
    if (offset < lowestOffset || this.#isErased(offset)) {
      this.#removed.add(record);
      if (isFirstPass && offset < lowestOffset) this.#state.belowLowest += 1;
    } else if (keyStart < 0) {
      if (isFirstPass) tally.keptBytes += bytes;
      if (isFirstPass && offset >= ownLowestOffset) tally.newKeylessRecords += 1;
    } else {
      const isTombstone = cursor.valueStart < 0;
      const isExpired = isTombstone && offset < expiredOffset;
      const keptBytes = isExpired ? 0 : bytes;
      const earlier = this.#table.put(cursor.bytes, keyStart, cursor.keyEnd, record, keptBytes);
      if (earlier === TABLE_FULL) return false;
      if (earlier >= 0) this.#removed.add(earlier);
      if (isExpired) this.#removed.add(record);
      if (isTombstone && offset >= newTombstonesOffset) tally.hasNewTombstone = true;
    }
    if (isFirstPass) tally.recordBytes += bytes;
    return true;
  }

  #isErased(offset: number): boolean {
    const { erased } = this.#rules;
    for (; this.#erasedAt < erased.length; this.#erasedAt++) {
      const { from, to } = erased[this.#erasedAt] as OffsetRange;
      if (offset < to) return offset >= from;
    }
    return false;
  }
}
