import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { encodeBatch } from "#base";
import { Collector } from "#memory";
import * as baseLimits from "../../../base/limits.ts";
import { chunksOf } from "./chunk.ts";

function readLargeRecord(): WeakRef<ArrayBufferLike> {
  const recordBytesMax = baseLimits.largeRecordBytesMax;
  const value = new Uint8Array(2 * baseLimits.batchBytesMax);
  const batch = encodeBatch([{ value }], { nowMs: 1, recordBytesMax });
  const [chunk] = chunksOf({ isErased: () => false }, [{ batch, records: undefined }], 0);
  const found = chunk?.recordAt(0);
  assert.ok(found?.kind === "record" && found.record.value !== null);
  return new WeakRef(found.record.value.buffer);
}

test("a large record does not outlive its chunk", async () => {
  const memory = readLargeRecord();
  // A `WeakRef` keeps its target until the end of the current turn.
  await nextTurn();
  new Collector().collect();
  assert.equal(memory.deref()?.byteLength, undefined);
});

test("a lookup parses only the neighbours of its record", () => {
  const batch = encodeBatch(
    Array.from({ length: 1_000 }, (_, at) => ({ value: Buffer.from(`${at}`) })),
    { nowMs: 1 },
  );
  const rangesAt = (offset: number): string[] =>
    Array.from(
      chunksOf({ isErased: () => false }, [{ batch, records: undefined }], offset, true),
      (chunk) => {
        const found = chunk.recordAt(offset);
        assert.ok(found.kind === "record");
        return `${chunk.from}-${chunk.to} ${Buffer.from(found.record.value ?? []).toString()}`;
      },
    );
  assert.deepEqual([3, 500, 999].flatMap(rangesAt), ["0-128 3", "436-564 500", "935-1000 999"]);
});
