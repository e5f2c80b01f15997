import {
  BATCH_ATTRIBUTES,
  BATCH_MAGIC,
  BATCH_OVERHEAD_BYTES,
  BATCH_PREFIX_BYTES,
  putVarint,
  setInt64,
  stampBatch,
  varintSize,
} from "../../base/index.ts";
import type { RecordCursor } from "../../base/index.ts";
import * as limits from "../limits.ts";
import type { Bitmap } from "./bitmap.ts";
import type { CompactionLimits } from "./options.ts";

/** A record without its content: length, attributes, time and offset. */
const RECORD_HEAD_BYTES_MAX = 5 + 1 + 10 + 5;
/** Up to this size, a loop copies faster than `set`, which needs a view. */
const LOOP_COPY_BYTES_MAX = 48;
/** Kafka's value for a time or a part of a producer stamp that does not exist. */
const NONE = -1;

/** What the copy keeps of a batch that it takes records from. */
export interface Source {
  /** The term in which the records were appended. */
  readonly leaderEpoch: number;
  readonly appendedAt: number;
  readonly attributes: number;
}

/** A batch of the copy, without compression and without its checksum. */
export interface DraftBatch {
  readonly batch: Uint8Array;
  /** That of its newest source. */
  readonly appendedAt: number;
  /** One of its sources was compressed. */
  readonly wantsCompression: boolean;
}

export interface CopyingRules
  extends Pick<CompactionLimits, "batchBytesMax" | "batchOffsetsMax" | "stepBytes"> {
  readonly lowestOffset: number;
  readonly removed: Bitmap;
  /**
   * Sources share a batch only if their append times are in the same period of this length. Retention
   * sees only the newest time of a batch, and each round would give old records a newer one.
   */
  readonly periodMs: number;
}

/**
 * Builds the batches of a copy from the surviving records. Each keeps its offset, time, key, value and
 * headers. The batches cover all offsets. Removed ones belong to the batch after them, so that the end of
 * a batch is never above the end of its term, which Kafka's consumers take for a truncation.
 */
export class Copying {
  readonly #rules: CopyingRules;
  #finished: DraftBatch[] = [];
  /** The open batch: its header is written at the end. */
  #bytes = new Uint8Array(0);
  #at = BATCH_OVERHEAD_BYTES;
  #count = 0;
  #baseOffset: number;
  #endOffset = 0;
  #baseTimestamp = 0;
  #maxTimestamp = 0;
  #source: Source = { leaderEpoch: NONE, appendedAt: 0, attributes: 0 };
  #wantsCompression = false;
  #recordCount = 0;
  #firstTombstone = Infinity;

  constructor(rules: CopyingRules) {
    this.#rules = rules;
    this.#baseOffset = rules.lowestOffset;
  }

  /** The records in the copy so far. */
  get recordCount(): number {
    return this.#recordCount;
  }

  /** The offset of the first tombstone in the copy; `Infinity` without one. */
  get firstTombstone(): number {
    return this.#firstTombstone;
  }

  get hasFinished(): boolean {
    return this.#finished.length > 0;
  }

  /** The batches that were finished since the last call. */
  takeFinished(): DraftBatch[] {
    const finished = this.#finished;
    this.#finished = [];
    return finished;
  }

  /**
   * Copies the survivors of a batch whose first record has the number `firstRecord`. Yields its work in
   * bytes.
   */
  *take(cursor: RecordCursor, firstRecord: number, source: Source): Generator<number, void> {
    const { removed, stepBytes } = this.#rules;
    let record = firstRecord;
    let workBytes = 0;
    for (let unread = cursor.unreadBytes; cursor.next(); unread = cursor.unreadBytes) {
      if (!removed.has(record++)) this.#add(cursor, cursor.bytes.length - unread, source);
      workBytes += unread - cursor.unreadBytes;
      if (workBytes < stepBytes) continue;
      yield workBytes;
      workBytes = 0;
    }
    yield workBytes;
  }

  /** Covers the rest of the offsets. `last` is the batch that ends at `endOffset`. */
  finish(endOffset: number, last: Source): void {
    const canExtend =
      this.#count > 0 &&
      last.leaderEpoch === this.#source.leaderEpoch &&
      endOffset - this.#baseOffset <= this.#rules.batchOffsetsMax;
    if (canExtend) this.#endOffset = endOffset;
    if (this.#count > 0) this.#close();
    while (this.#baseOffset < endOffset) this.#addGap(endOffset, last);
  }

  /** `start` is the position of the cursor's record. */
  #add(cursor: RecordCursor, start: number, source: Source): void {
    const { bytes: from, offset, timestampMs } = cursor;
    const end = from.length - cursor.unreadBytes;
    const contentAt = afterVarint(from, afterVarint(from, afterVarint(from, start) + 1));
    const contentBytes = end - contentAt;
    if (this.#count > 0 && !this.#fits(cursor, contentBytes, source)) this.#close();
    if (this.#count === 0) this.#open(cursor, source);
    if (source !== this.#source) this.#use(source);
    const timestampDelta = timestampMs - this.#baseTimestamp;
    const offsetDelta = offset - this.#baseOffset;
    const length = 1 + varintSize(timestampDelta) + varintSize(offsetDelta) + contentBytes;
    this.#reserve(RECORD_HEAD_BYTES_MAX + contentBytes);
    const bytes = this.#bytes;
    let at = putVarint(bytes, this.#at, length);
    bytes[at++] = 0;
    at = putVarint(bytes, putVarint(bytes, at, timestampDelta), offsetDelta);
    if (contentBytes > LOOP_COPY_BYTES_MAX) {
      bytes.set(new Uint8Array(from.buffer, from.byteOffset + contentAt, contentBytes), at);
    } else for (let i = 0; i < contentBytes; i++) bytes[at + i] = from[contentAt + i] as number;
    this.#at = at + contentBytes;
    this.#count += 1;
    this.#recordCount += 1;
    this.#endOffset = offset + 1;
    if (timestampMs > this.#maxTimestamp) this.#maxTimestamp = timestampMs;
    const isTombstone = cursor.valueStart < 0 && cursor.keyStart >= 0;
    if (isTombstone && offset < this.#firstTombstone) this.#firstTombstone = offset;
  }

  #fits({ offset, timestampMs }: RecordCursor, contentBytes: number, source: Source): boolean {
    const { batchBytesMax, batchOffsetsMax, periodMs } = this.#rules;
    const hasRoom =
      this.#at + RECORD_HEAD_BYTES_MAX + contentBytes <= batchBytesMax &&
      this.#count < limits.batchRecordsMax &&
      offset - this.#baseOffset < batchOffsetsMax &&
      Number.isSafeInteger(timestampMs - this.#baseTimestamp);
    const open = this.#source;
    if (!hasRoom || source === open) return hasRoom;
    return (
      source.leaderEpoch === open.leaderEpoch &&
      Math.floor(source.appendedAt / periodMs) === Math.floor(open.appendedAt / periodMs) &&
      // With this attribute, all records of a batch have one time.
      timeTypeOf(source) === timeTypeOf(open) &&
      (timeTypeOf(source) === 0 || timestampMs === this.#maxTimestamp)
    );
  }

  #open({ offset, timestampMs }: RecordCursor, source: Source): void {
    while (offset - this.#baseOffset >= this.#rules.batchOffsetsMax) this.#addGap(offset, source);
    this.#baseTimestamp = timestampMs;
    this.#maxTimestamp = timestampMs;
    this.#wantsCompression = false;
    this.#use(source);
  }

  #use(source: Source): void {
    this.#source = source;
    this.#wantsCompression ||= (source.attributes & BATCH_ATTRIBUTES.codecMask) !== 0;
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes <= this.#bytes.length) return;
    const doubled = Math.min(2 * this.#bytes.length, this.#rules.batchBytesMax);
    const grown = new Uint8Array(Math.max(doubled, this.#at + bytes));
    grown.set(this.#bytes.subarray(0, this.#at));
    this.#bytes = grown;
  }

  #close(): void {
    const batch = this.#bytes.slice(0, this.#at);
    const view = this.#addDraft(batch, this.#endOffset, this.#source, this.#wantsCompression);
    view.setInt16(21, view.getInt16(21) | timeTypeOf(this.#source));
    setInt64(view, 27, this.#baseTimestamp);
    setInt64(view, 35, this.#maxTimestamp);
    view.setInt32(57, this.#count);
    this.#at = BATCH_OVERHEAD_BYTES;
    this.#count = 0;
  }

  /** Adds a batch without records that ends at `endOffset`, or as far as one can. */
  #addGap(endOffset: number, source: Source): void {
    const end = Math.min(endOffset, this.#baseOffset + this.#rules.batchOffsetsMax);
    this.#addDraft(new Uint8Array(BATCH_OVERHEAD_BYTES), end, source, false);
  }

  /** Writes the header of a gap batch up to `endOffset`, and returns a view of it. */
  #addDraft(
    batch: Uint8Array,
    endOffset: number,
    { leaderEpoch, appendedAt }: Source,
    wantsCompression: boolean,
  ): DataView {
    const view = new DataView(batch.buffer, batch.byteOffset, BATCH_OVERHEAD_BYTES);
    stampBatch(batch, this.#baseOffset, leaderEpoch);
    view.setInt32(8, batch.length - BATCH_PREFIX_BYTES);
    view.setInt8(16, BATCH_MAGIC);
    view.setInt16(21, BATCH_ATTRIBUTES.erased | BATCH_ATTRIBUTES.copied);
    view.setInt32(23, endOffset - this.#baseOffset - 1);
    // The times and the producer's stamp.
    batch.fill(NONE, 27, 57);
    this.#finished.push({ batch, appendedAt, wantsCompression });
    this.#baseOffset = endOffset;
    return view;
  }
}

function timeTypeOf({ attributes }: Source): number {
  return attributes & BATCH_ATTRIBUTES.logAppendTime;
}

/** The position after a varint that a cursor has accepted. */
function afterVarint(bytes: Uint8Array, start: number): number {
  let at = start;
  while ((bytes[at] as number) >= 128) at += 1;
  return at + 1;
}
