/**
 * Builds the batches of a compacted copy: the hidden partition with the records that survived compaction. Records keep
 * their offset, timestamp, key, value and headers, so removed records leave gaps in the offsets.
 *
 * These batches have no producer stamp. Their checksums differ from the originals', so they carry the `erased`
 * attribute, which tells clients not to compare a checksum with that of an earlier read.
 */
import { assert } from "../assert.ts";
import { batchRecordsMax } from "../limits.ts";
import type { RecordCursor } from "./batch-read.ts";
import { setInt64 } from "./batch-write.ts";
import type { BatchHeader } from "./batch.ts";
import {
  BATCH_ATTRIBUTES,
  BATCH_CRC_START,
  BATCH_OVERHEAD_BYTES,
  BATCH_PREFIX_BYTES,
} from "./batch.ts";
import { crc32c } from "../checksums/crc32c.ts";
import { gapBatch } from "./gap-batch.ts";
import { putVarint, varintSize } from "./varint.ts";

/**
 * The maximum number of offsets that one batch may span. Log recovery treats a batch that exceeds this limit as
 * damaged.
 */
const OFFSETS_MAX = 2 ** 24;
const CAPACITY_BYTES_MIN = 1024;
/**
 * A producer epoch that no real producer has. It marks a batch whose records the server decoded with their schema for a
 * reader. The sequence field of such a batch holds the checksum of the stored original. A client compares that checksum
 * after it reconnects, to detect that the log was restored from an older copy.
 */
const DECODED_EPOCH = -2;

/** Gap batches for the offsets from `from` to before `to`; none if there are no such offsets. */
export function gapBatches(from: number, to: number, leaderEpoch: number): Uint8Array[] {
  const batches: Uint8Array[] = [];
  for (let start = from; start < to; start += OFFSETS_MAX) {
    batches.push(gapBatch(start, Math.min(to, start + OFFSETS_MAX), leaderEpoch));
  }
  return batches;
}

/**
 * Returns the checksum that the batch had when it was appended, or undefined if records have since been removed from
 * it. For a schema-decoded batch, this is the checksum of the stored original (see `DECODED_EPOCH`).
 */
export function storedCrcOf(header: BatchHeader): number | undefined {
  const { attributes, producerEpoch, baseSequence, recordCount, lastOffsetDelta } = header;
  if ((attributes & BATCH_ATTRIBUTES.erased) === 0) {
    return recordCount === lastOffsetDelta + 1 ? header.crc : undefined;
  }
  return producerEpoch === DECODED_EPOCH ? baseSequence >>> 0 : undefined;
}

/** The state of a `CopyBatchBuilder`, as plain data. */
export interface UnfinishedCopyBatch {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly count: number;
  readonly nextOffset: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly baseTimestamp: number;
  readonly maxTimestamp: number;
}

/** Copies records from existing batches into new batches, preserving their offsets. The buffer is reused. */
export class CopyBatchBuilder {
  readonly #bytesMax: number;
  #bytes = new Uint8Array(CAPACITY_BYTES_MIN);
  #at = BATCH_OVERHEAD_BYTES;
  #count = 0;
  #nextOffset: number;
  #baseOffset = 0;
  #lastOffset = 0;
  #baseTimestamp = 0;
  #maxTimestamp = 0;

  /**
   * The output batches cover the offsets starting at `from`. Each batch is limited to `bytesMax`, unless a single
   * record is larger than that.
   */
  constructor(from: number, bytesMax: number) {
    this.#nextOffset = from;
    this.#bytesMax = bytesMax;
  }

  /** The number of records added since the last call of `finish`. */
  get count(): number {
    return this.#count;
  }

  /** The offset after the last batch that `finish` has returned. */
  get nextOffset(): number {
    return this.#nextOffset;
  }

  get unfinished(): UnfinishedCopyBatch {
    return {
      bytes: this.#bytes.slice(0, this.#at),
      count: this.#count,
      nextOffset: this.#nextOffset,
      baseOffset: this.#baseOffset,
      lastOffset: this.#lastOffset,
      baseTimestamp: this.#baseTimestamp,
      maxTimestamp: this.#maxTimestamp,
    };
  }

  /** Restores the saved state of another builder, to continue its unfinished batch. Takes ownership of its buffer. */
  resume(unfinished: UnfinishedCopyBatch): void {
    this.#bytes = unfinished.bytes;
    this.#at = unfinished.bytes.length;
    this.#count = unfinished.count;
    this.#nextOffset = unfinished.nextOffset;
    this.#baseOffset = unfinished.baseOffset;
    this.#lastOffset = unfinished.lastOffset;
    this.#baseTimestamp = unfinished.baseTimestamp;
    this.#maxTimestamp = unfinished.maxTimestamp;
  }

  /** Copies the cursor's current record. Returns false if the batch must be finished first. */
  add(cursor: RecordCursor): boolean {
    const { offset, timestampMs, contentStart, contentEnd } = cursor;
    if (this.#count === 0) this.#begin(offset, timestampMs);
    assert(offset > this.#lastOffset, "the offsets of a copy rise");
    const offsetDelta = offset - this.#baseOffset;
    const timestampDelta = timestampMs - this.#baseTimestamp;
    const isNear = offsetDelta < OFFSETS_MAX && Number.isSafeInteger(timestampDelta);
    if (!isNear || this.#count === batchRecordsMax) return false;
    const deltaBytes = varintSize(timestampDelta) + varintSize(offsetDelta);
    const bodyBytes = 1 + deltaBytes + (contentEnd - contentStart);
    const end = this.#at + varintSize(bodyBytes) + bodyBytes;
    if (this.#count > 0 && end > this.#bytesMax) return false;
    if (end > this.#bytes.length) this.#grow(end);

    const bytes = this.#bytes;
    let at = putVarint(bytes, this.#at, bodyBytes);
    bytes[at++] = 0;
    at = putVarint(bytes, at, timestampDelta);
    at = putVarint(bytes, at, offsetDelta);
    bytes.set(cursor.bytes.subarray(contentStart, contentEnd), at);
    this.#at = end;
    this.#count += 1;
    this.#lastOffset = offset;
    if (timestampMs > this.#maxTimestamp) this.#maxTimestamp = timestampMs;
    return true;
  }

  /**
   * Returns uncompressed batches that cover `nextOffset` through the last record. The final batch holds the records,
   * and any earlier ones are gap batches. The builder must not be empty.
   *
   * Pass `storedCrc` only for a schema-decoded batch, which is sent to a client and never stored (see `DECODED_EPOCH`).
   */
  finish(leaderEpoch: number, storedCrc?: number): Uint8Array[] {
    assert(this.#count > 0, "a batch has at least one record");
    const to = this.#lastOffset + 1;
    const batch = this.#bytes.slice(0, this.#at);
    batch.set(gapBatch(this.#baseOffset, to, leaderEpoch));
    const view = new DataView(batch.buffer);
    view.setInt32(8, batch.length - BATCH_PREFIX_BYTES);
    setInt64(view, 27, this.#baseTimestamp);
    setInt64(view, 35, this.#maxTimestamp);
    if (storedCrc !== undefined) {
      view.setInt16(51, DECODED_EPOCH);
      view.setUint32(53, storedCrc);
    }
    view.setInt32(57, this.#count);
    view.setUint32(17, crc32c(batch, BATCH_CRC_START));
    const gaps = gapBatches(this.#nextOffset, this.#baseOffset, leaderEpoch);
    this.#nextOffset = to;
    this.#at = BATCH_OVERHEAD_BYTES;
    this.#count = 0;
    return [...gaps, batch];
  }

  /**
   * Starts a batch. Its base offset is normally `nextOffset`, so that it also covers the unused offsets before its
   * first record. If that gap is too large, the batch starts at the record, and `finish` adds gap batches before it.
   */
  #begin(offset: number, timestampMs: number): void {
    const isNear = offset - this.#nextOffset < OFFSETS_MAX / 2;
    this.#baseOffset = isNear ? this.#nextOffset : offset;
    this.#lastOffset = this.#nextOffset - 1;
    this.#baseTimestamp = this.#maxTimestamp = timestampMs;
  }

  #grow(bytesMin: number): void {
    const doubled = Math.min(2 * this.#bytes.length, this.#bytesMax);
    const grown = new Uint8Array(Math.max(doubled, bytesMin));
    grown.set(this.#bytes.subarray(0, this.#at));
    this.#bytes = grown;
  }
}
