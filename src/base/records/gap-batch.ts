/**
 * A gap batch is an empty batch that stands in for offsets with no visible records, such as an aborted batch or a
 * transaction marker. Readers therefore always receive batches with consecutive offset ranges.
 *
 * A gap batch consists of a header with a valid checksum, and has no timestamps or producer id. Its `erased` attribute
 * tells clients not to compare the checksum with one from an earlier read.
 */
import { assert } from "../assert.ts";
import { setInt64 } from "./batch-write.ts";
import {
  BATCH_ATTRIBUTES,
  BATCH_CRC_START,
  BATCH_MAGIC,
  BATCH_OVERHEAD_BYTES,
  BATCH_PREFIX_BYTES,
  hasErasedRecords,
  readBatchHeader,
  stampBatch,
} from "./batch.ts";
import { crc32c } from "../checksums/crc32c.ts";

/** The maximum number of offsets that one gap batch can cover, because `lastOffsetDelta` is a signed 32-bit field. */
const GAP_OFFSETS_MAX = 2 ** 31;
/** Kafka's placeholder for an absent header field, such as a timestamp, producer id, epoch or sequence. */
const NONE = -1;

/** Builds a gap batch for the offsets `[from, to)`. `leaderEpoch` is the Raft term of the batch's log entry. */
export function gapBatch(from: number, to: number, leaderEpoch: number = NONE): Uint8Array {
  assert(to > from && to - from <= GAP_OFFSETS_MAX, "the offsets of a gap fit into a header");
  const bytes = new Uint8Array(BATCH_OVERHEAD_BYTES);
  const view = new DataView(bytes.buffer);
  view.setInt32(8, BATCH_OVERHEAD_BYTES - BATCH_PREFIX_BYTES);
  view.setInt8(16, BATCH_MAGIC);
  view.setInt16(21, BATCH_ATTRIBUTES.erased);
  view.setInt32(23, to - from - 1);
  setInt64(view, 27, NONE);
  setInt64(view, 35, NONE);
  setInt64(view, 43, NONE);
  view.setInt16(51, NONE);
  view.setInt32(53, NONE);
  view.setUint32(17, crc32c(bytes, BATCH_CRC_START));
  stampBatch(bytes, from, leaderEpoch);
  return bytes;
}

/** The gap batch that takes the place of `batch`, with its offsets and its leader epoch. */
export function gapInPlaceOf(batch: Uint8Array): Uint8Array {
  const { baseOffset, lastOffsetDelta, leaderEpoch } = readBatchHeader(batch);
  return gapBatch(baseOffset, baseOffset + lastOffsetDelta + 1, leaderEpoch);
}

export function isGapBatch(batch: Uint8Array): boolean {
  return batch.length === BATCH_OVERHEAD_BYTES && hasErasedRecords(batch);
}
