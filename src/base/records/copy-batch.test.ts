import assert from "node:assert/strict";
import { test } from "node:test";
import type { RecordInput } from "../field-types.ts";
import { checkBatchChecksum } from "./batch-check.ts";
import { decodeBatch, RecordCursor } from "./batch-read.ts";
import { encodeBatch } from "./batch-write.ts";
import { batchBaseOffset, batchEndOffset, hasErasedRecords, readBatchHeader } from "./batch.ts";
import { CopyBatchBuilder, gapBatches } from "./copy-batch.ts";

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

const RECORDS: readonly RecordInput[] = [
  { key: bytesOf("a"), value: bytesOf("x".repeat(3_000)), timestampMs: 2 ** 45 },
  { key: bytesOf("b"), value: null, timestampMs: 5 },
  { value: bytesOf(""), timestampMs: 2 ** 46, headers: [{ key: "h", value: null }] },
];

/** Copies the records from each of the offsets on. */
function copied(from: number, offsets: readonly number[], bytesMax: number) {
  const stamp = { id: 1, epoch: 2, sequence: 3 };
  const sources = offsets.map((baseOffset) =>
    encodeBatch(RECORDS, { nowMs: 1, baseOffset, stamp }),
  );
  const builder = new CopyBatchBuilder(from, bytesMax);
  const batches: Uint8Array[] = [];
  const cursor = new RecordCursor();
  for (const source of sources) {
    cursor.open(source);
    while (cursor.next()) while (!builder.add(cursor)) batches.push(...builder.finish(7));
  }
  batches.push(...builder.finish(7));
  assert.deepEqual(
    batches.flatMap((batch) => decodeBatch(batch)),
    sources.flatMap((batch) => decodeBatch(batch)),
  );
  return batches;
}

function rangesOf(batches: readonly Uint8Array[]): number[][] {
  return batches.map((batch) => [batchBaseOffset(batch), batchEndOffset(batch)]);
}

test("a batch of a copy has the records unchanged, a valid checksum and no producer", () => {
  const [batch = assert.fail(), ...more] = copied(10, [20, 500], 1e6);
  assert.deepEqual(rangesOf([batch, ...more]), [[10, 503]]);
  const header = readBatchHeader(batch);
  checkBatchChecksum(batch, header);
  const { producerId, leaderEpoch, recordCount, maxTimestamp } = header;
  assert.deepEqual([producerId, leaderEpoch, recordCount, maxTimestamp], [-1, 7, 6, 2 ** 46]);
  assert.ok(hasErasedRecords(batch));
});

test("only a batch with one record exceeds the size", () => {
  assert.deepEqual(rangesOf(copied(0, [4], 200)).flat(), [0, 5, 5, 7]);
});

test("batches cover all offsets, and none more than 2^24", () => {
  const far = 2 ** 25 + 100;
  const ends = [3, 3 + 2 ** 24, 3 + 2 ** 25, far, far + 3];
  assert.deepEqual(
    rangesOf(copied(0, [0, far], 1e6)),
    ends.map((end, at) => [ends[at - 1] ?? 0, end]),
  );
  assert.deepEqual(gapBatches(5, 5, 1), []);
});
