import assert from "node:assert/strict";
import { test } from "node:test";
import { checkBatchChecksum, validateBatch } from "./batch-check.ts";
import { decodeBatch } from "./batch-read.ts";
import { encodeBatch } from "./batch-write.ts";
import { batchEndOffset, emptyBatch, isEmptiedBatch, readBatchHeader } from "./batch.ts";
import { gapBatch, gapInPlaceOf, isGapBatch } from "./gap-batch.ts";

const stamp = { id: 7, epoch: 1, sequence: 3 };
const batch = encodeBatch([{ value: null }, { value: null }], {
  nowMs: 1,
  baseOffset: 2 ** 32 + 5,
  leaderEpoch: 4,
  stamp,
});

test("a gap batch keeps offsets and term, and has no records and no producer", () => {
  const gap = gapInPlaceOf(batch);
  const header = readBatchHeader(gap);
  checkBatchChecksum(gap, header);
  assert.deepEqual(
    [header.baseOffset, batchEndOffset(gap), header.leaderEpoch, header.producerId],
    [2 ** 32 + 5, 2 ** 32 + 7, 4, -1],
  );
  assert.deepEqual(decodeBatch(gap), []);
});

test("a gap batch is no emptied batch, and the reverse", () => {
  const gap = gapBatch(3, 9);
  const kinds = [batch, gap, emptyBatch(batch), emptyBatch(gap)].map((each) => [
    isGapBatch(each),
    isEmptiedBatch(each),
  ]);
  assert.deepEqual(kinds, [
    [false, false],
    [true, false],
    [false, true],
    [false, true],
  ]);
});

test("a gap batch is not a valid batch of records", () => {
  assert.throws(() => validateBatch(gapBatch(0, 1)), { code: "INVALID_ARGUMENT" });
});
