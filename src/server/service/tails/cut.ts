/**
 * Splits ("cuts") a batch at a stream's read offset. Compaction repacks records into new batches, so that offset can
 * fall in the middle of a batch. If the server sent the whole batch, a client that has reconnected would receive the
 * records before that offset a second time.
 *
 * After a reconnect, a client reads from the last offset that it has already received. It discards the first batch of
 * the response if that batch ends with this offset. The split therefore puts this offset into a batch of its own.
 *
 * The client also expects the discarded batch to have the same checksum as the last batch that it received. A split
 * batch would fail that check, so it gets the `erased` attribute, which makes the client skip the check.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  BATCH_ATTRIBUTES,
  BATCH_OVERHEAD_BYTES,
  batchBaseOffset,
  batchCodec,
  batchEndOffset,
  gapBatch,
  hasErasedRecords,
  isCompressed,
  isGapBatch,
  portableBatch,
  putVarint,
  readBatchHeader,
  replaceRecords,
  Semaphore,
  setInt64,
  stampBatch,
  VarintReader,
  varintSize,
} from "#base";
import type { Sharer } from "#base";
import {
  compressBatch,
  cursorIn,
  inflateBatch,
  inflateSmallBatch,
  isUnreadable,
} from "#storage/compression";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import type { Run } from "./page.ts";

/** Ensures that the process decompresses and splits only one large batch at a time. */
const largeLock = new Semaphore(1);

/**
 * Splits the first batch of `read` in two. One part covers only `offset`, and the other covers the later offsets of
 * that batch, if any. The parts no longer have the checksum that a resuming client expects. So both get the `erased`
 * attribute, which makes the client skip that comparison.
 */
export async function cutRun(
  read: readonly Uint8Array[],
  offset: number,
  sender?: Sharer,
): Promise<Run> {
  const [first, ...later] = read;
  const chunks = first === undefined ? [] : await cut(first, offset, sender);
  const all = [...chunks, ...later];
  const batches = sizeOf(all) <= baseLimits.batchBytesMax ? all : chunks;
  return { batches, inflated: undefined, isCut: true };
}

/**
 * Splits a batch as described at `cutRun`. The batch is returned unsplit if clients cannot decode it, or if its parts
 * would not fit into one message. A multi-record batch that compaction wrote can always be split.
 */
async function cut(batch: Uint8Array, offset: number, sender?: Sharer): Promise<Uint8Array[]> {
  if (isGapBatch(batch)) return [batch];
  if (batchEndOffset(batch) - batchBaseOffset(batch) === 1) return [marked(batch)];
  if (!isCompressed(batch)) return chunksOf(batch, undefined, offset);
  try {
    const small = await inflateSmallBatch(batch, sender);
    const chunks = await (small === undefined
      ? largeLock.run(() => cutLarge(batch, offset, sender), sender)
      : chunksOf(batch, small.records, offset));
    return sizeOf(chunks) <= baseLimits.batchBytesMax ? chunks : [marked(batch)];
  } catch (caught) {
    if (isUnreadable(caught)) return [marked(batch)];
    throw caught;
  }
}

async function cutLarge(batch: Uint8Array, offset: number, sender?: Sharer): Promise<Uint8Array[]> {
  const bytesMax = baseLimits.inflatedBatchBytesMax - BATCH_OVERHEAD_BYTES;
  return chunksOf(batch, (await inflateBatch(batch, bytesMax, sender)).records, offset);
}

async function chunksOf(
  batch: Uint8Array,
  inflated: Uint8Array | undefined,
  offset: number,
): Promise<Uint8Array[]> {
  const end = batchEndOffset(batch);
  const first = await chunkOf(batch, inflated, offset, offset + 1);
  return end === offset + 1 ? [first] : [first, await chunkOf(batch, inflated, offset + 1, end)];
}

/** Builds a new batch from the records of `batch` whose offsets are in the range [`from`, `to`). */
async function chunkOf(
  batch: Uint8Array,
  inflated: Uint8Array | undefined,
  from: number,
  to: number,
): Promise<Uint8Array> {
  const cursor = cursorIn(batch, inflated);
  cursor.skipTo(from);
  const { bytes } = cursor;
  // The copied records fit into their original size. Rewriting can only lower their offset deltas, so the varints that
  // encode those deltas cannot grow.
  const block = new Uint8Array(to === from + 1 ? cursor.nextRecordBytes || 0 : cursor.unreadBytes);
  let length = 0;
  let count = 0;
  let maxTimestamp = -1;
  let start = bytes.length - cursor.unreadBytes;
  while (cursor.next() && cursor.offset < to) {
    const end = bytes.length - cursor.unreadBytes;
    length = putRecord(block, length, bytes.subarray(start, end), cursor.offset - from);
    maxTimestamp = Math.max(maxTimestamp, cursor.timestampMs);
    start = end;
    if (++count % limits.searchRecordsPerTurn === 0) await nextTurn();
  }
  const { leaderEpoch } = readBatchHeader(batch);
  if (count === 0) return gapBatch(from, to, leaderEpoch);
  // Clear the producer fields, because the sequence number is not valid for a part of the batch.
  const header = portableBatch(batch.subarray(0, BATCH_OVERHEAD_BYTES));
  const view = new DataView(header.buffer);
  view.setInt32(23, to - from - 1);
  setInt64(view, 35, maxTimestamp);
  view.setInt32(57, count);
  stampBatch(header, from, leaderEpoch);
  const plain = replaceRecords(header, block.subarray(0, length), BATCH_ATTRIBUTES.erased);
  return inflated === undefined ? plain : marked(await compressBatch(plain, "gzip"));
}

/** Writes a record with another offset delta, and returns the position after it. */
function putRecord(block: Uint8Array, at: number, record: Uint8Array, delta: number): number {
  const reader = new VarintReader(record, 0, record.length);
  reader.read();
  const start = reader.at;
  reader.at += 1;
  reader.read();
  const attributesAndTime = record.subarray(start, reader.at);
  reader.read();
  const content = record.subarray(reader.at);
  let next = putVarint(block, at, attributesAndTime.length + varintSize(delta) + content.length);
  block.set(attributesAndTime, next);
  next = putVarint(block, next + attributesAndTime.length, delta);
  block.set(content, next);
  return next + content.length;
}

function marked(batch: Uint8Array): Uint8Array {
  if (hasErasedRecords(batch)) return batch;
  const attributes = BATCH_ATTRIBUTES.erased | batchCodec(batch);
  return replaceRecords(batch, batch.subarray(BATCH_OVERHEAD_BYTES), attributes);
}

function sizeOf(batches: readonly Uint8Array[]): number {
  return batches.reduce((sum, { length }) => sum + length, 0);
}
