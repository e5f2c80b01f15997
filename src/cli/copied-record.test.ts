import assert from "node:assert/strict";
import { test } from "node:test";
import {
  batchHasGaps,
  CopyBatchBuilder,
  decodeBatch,
  encodeBatch,
  RecordCursor,
  validateBatch,
} from "#base";
import { splitAtGaps } from "./copied-record.ts";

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
