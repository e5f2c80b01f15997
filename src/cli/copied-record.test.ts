import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import {
  BATCH_CODEC,
  batchCodec,
  batchHasGaps,
  CopyBatchBuilder,
  decodeBatch,
  encodeBatch,
  RecordCursor,
  validateBatch,
} from "#base";
import type { RecordInput } from "#base";
import * as baseLimits from "../base/limits.ts";
import { oversizedBatch, splitAtGaps } from "./copied-record.ts";

test("a batch with gaps becomes batches that an append accepts, with the same records", async () => {
  const records = Array.from({ length: 9 }, (_, at) => ({
    key: Uint8Array.of(at),
    value: at === 4 ? null : Uint8Array.of(at),
    timestampMs: 1_000 - at,
  }));
  const cursor = new RecordCursor();
  cursor.open(encodeBatch(records, { nowMs: 1 }));
  const builder = new CopyBatchBuilder(0, 1_000);
  while (cursor.next()) if ([0, 1, 3, 4, 5, 8].includes(cursor.offset)) builder.add(cursor);
  const copy = builder.finish(1).at(-1) as Uint8Array;
  assert.ok(batchHasGaps(copy));

  const runs = await splitAtGaps(copy, 1, new Set());
  for (const run of runs) validateBatch(run);
  const offsets = runs.map((run) => decodeBatch(run).map(({ offset }) => offset));
  assert.deepEqual(offsets, [[1], [3, 4, 5], [8]]);
  assert.deepEqual(
    runs.flatMap((run) => decodeBatch(run)),
    decodeBatch(copy).slice(1),
  );
});

test("a record above the target's limit gets gzip, or lz4 if the server would reject gzip", () => {
  const codecOf = (record: RecordInput, limit?: number): number =>
    batchCodec(oversizedBatch(record, "it", limit));
  const value = Buffer.alloc(baseLimits.recordBytesMax + 1);
  assert.equal(codecOf({ value }), BATCH_CODEC.gzip);
  assert.equal(codecOf({ value }, value.length), BATCH_CODEC.none);

  const headers = Array.from({ length: baseLimits.recordHeadersMax + 1 }, () => ({
    key: "",
    value: null,
  }));
  assert.equal(codecOf({ value: null, headers }), BATCH_CODEC.lz4);
  assert.equal(codecOf({ value: Buffer.alloc(baseLimits.inflatedBatchBytesMax) }), BATCH_CODEC.lz4);
  // These repetitions are within the window of lz4, and beyond that of gzip.
  assert.equal(codecOf({ value: Buffer.alloc(2_200_000, randomBytes(40_000)) }), BATCH_CODEC.lz4);
  assert.throws(() => codecOf({ value: randomBytes(baseLimits.batchBytesMax) }), {
    code: "RECORD_TOO_LARGE",
    message: /raise max\.message\.bytes on the target/,
  });
});
