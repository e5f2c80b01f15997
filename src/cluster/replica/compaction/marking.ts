import type { Random, RecordCursor } from "#base";
import type { OffsetRange } from "#storage/log";
import { Bitmap } from "./bitmap.ts";
import { KeyTable, TABLE_FULL } from "./key-table.ts";
import type { CompactionLimits } from "./options.ts";

export interface MarkingRules {
  /** The first batch can have records below it, which were removed before. */
  readonly lowestOffset: number;
  /** Records below it are in the former copy. */
  readonly ownLowestOffset: number;
  /** Tombstones below it are removed. */
  readonly expiredOffset: number;
  /** Sorted. */
  readonly erased: readonly OffsetRange[];
}

/** Whole batches, with the numbers of their records. */
export interface Span extends OffsetRange {
  readonly firstRecord: number;
  readonly endRecord: number;
}

/** What marking has found. The sizes are those of records without compression. */
export interface Tally {
  keptRecords: number;
  removedRecords: number;
  keptBytes: number;
  recordBytes: number;
  /** Kept, and not in the former copy. */
  newKeylessRecords: number;
  hasNewTombstone: boolean;
  passes: number;
}

/** The result of marking. Records are numbered from 0, in the order of their offsets. */
export interface Marks {
  /** The numbers of the records that do not survive. */
  readonly removed: Bitmap;
  /** The spans that have all survivors. */
  readonly spans: readonly Span[];
  readonly tally: Readonly<Tally>;
}

/**
 * Finds the records that a round removes: those with a later record of their key, erased ones, and
 * expired tombstones. Each pass must give it the same batches, in order.
 *
 * A mark is right whatever the table of keys drops later, so a full table never repeats a pass.
 */
export class Marking {
  readonly #rules: MarkingRules;
  readonly #limits: Pick<CompactionLimits, "stepBytes" | "spanRecordsMin">;
  readonly #table: KeyTable;
  readonly #removed = new Bitmap();
  /** The first offset and the first record of each span. */
  readonly #spanOffsets: number[] = [];
  readonly #spanRecords: number[] = [];
  readonly #tally: Tally = {
    keptRecords: 0,
    removedRecords: 0,
    keptBytes: 0,
    recordBytes: 0,
    newKeylessRecords: 0,
    hasNewTombstone: false,
    passes: 1,
  };
  #recordCount = 0;
  #belowLowest = 0;
  /** The first erased range that does not end before the present record. */
  #erasedAt = 0;

  constructor(
    rules: MarkingRules,
    limits: Pick<CompactionLimits, "keyTableBytesMax" | "stepBytes" | "spanRecordsMin">,
    random: Random,
  ) {
    this.#rules = rules;
    this.#limits = limits;
    this.#table = new KeyTable(limits.keyTableBytesMax, random);
  }

  /** The records of this pass so far. */
  get recordCount(): number {
    return this.#recordCount;
  }

  get usedBytes(): number {
    return this.#table.usedBytes + this.#removed.usedBytes;
  }

  get needsAnotherPass(): boolean {
    return !this.#table.isLastHashRange;
  }

  /**
   * Takes the records of the batch that begins at offset `from`, and yields its work in bytes. After an
   * error of the cursor, the marks must not be used.
   */
  *take(cursor: RecordCursor, from: number): Generator<number, void> {
    const spanRecords = this.#recordCount - (this.#spanRecords.at(-1) ?? -Infinity);
    if (this.#tally.passes === 1 && spanRecords >= this.#limits.spanRecordsMin) {
      this.#spanOffsets.push(from);
      this.#spanRecords.push(this.#recordCount);
    }
    let workBytes = 0;
    for (let unread = cursor.unreadBytes; cursor.next(); unread = cursor.unreadBytes) {
      const bytes = unread - cursor.unreadBytes;
      while (!this.#mark(cursor, bytes))
        yield* this.#table.makeRoom(cursor.keyEnd - cursor.keyStart);
      workBytes += bytes;
      if (workBytes < this.#limits.stepBytes) continue;
      yield workBytes;
      workBytes = 0;
    }
    yield workBytes;
  }

  /** Begins the next pass, and yields its work in bytes. */
  *nextPass(): Generator<number, void> {
    this.#tally.keptBytes += this.#table.recordBytes;
    this.#tally.passes += 1;
    this.#recordCount = 0;
    this.#erasedAt = 0;
    yield* this.#table.nextHashRange();
  }

  /** Frees the table of keys, and yields its work in bytes. No pass can follow. */
  free(): Generator<number, void> {
    return this.#table.free();
  }

  /** Call this once. Before the last pass, it only estimates the sizes. `endOffset` is the end of the last batch. */
  finish(endOffset: number): Marks {
    const removed = this.#removed;
    const tally = this.#tally;
    tally.keptBytes += this.#table.remainingRecordBytes;
    tally.keptRecords = this.#recordCount - removed.count;
    tally.removedRecords = removed.count - this.#belowLowest;
    const spans: Span[] = [];
    for (const [at, firstRecord] of this.#spanRecords.entries()) {
      const endRecord = this.#spanRecords[at + 1] ?? this.#recordCount;
      if (removed.hasAll(firstRecord, endRecord)) continue;
      const from = this.#spanOffsets[at] as number;
      const to = this.#spanOffsets[at + 1] ?? endOffset;
      const first = spans.at(-1)?.to === from ? (spans.pop() as Span) : { from, firstRecord };
      spans.push({ from: first.from, to, firstRecord: first.firstRecord, endRecord });
    }
    return { removed, spans, tally };
  }

  /** Returns false, and changes nothing, if the table needs room for the key. */
  #mark(cursor: RecordCursor, bytes: number): boolean {
    const { offset, keyStart } = cursor;
    const { lowestOffset, ownLowestOffset, expiredOffset } = this.#rules;
    const tally = this.#tally;
    const isFirstPass = tally.passes === 1;
    const record = this.#recordCount;
    if (offset < lowestOffset || this.#isErased(offset)) {
      this.#removed.add(record);
      if (isFirstPass && offset < lowestOffset) this.#belowLowest += 1;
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
      if (isTombstone && offset >= ownLowestOffset) tally.hasNewTombstone = true;
    }
    if (isFirstPass) tally.recordBytes += bytes;
    this.#recordCount = record + 1;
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
