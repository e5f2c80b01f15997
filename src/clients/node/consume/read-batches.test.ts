import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { encodeBatch } from "#base";
import { eraseRecords } from "../../../storage/log/format/erased-batch.ts";
import { BatchCursor } from "./read-batches.ts";

function batchOf(value: string): Uint8Array {
  return encodeBatch([{ value: Buffer.from(value) }], { nowMs: 1 });
}

function resume(before: Uint8Array, repeated: Uint8Array): Uint8Array[] {
  const cursor = new BatchCursor(0);
  cursor.take(before, false);
  cursor.resume();
  return cursor.take(repeated, false);
}

describe("a resumed stream", () => {
  test("continues whether or not either server has applied an erasure", async () => {
    const whole = batchOf("secret");
    const erased = await eraseRecords(whole, [{ from: 0, to: 1 }]);
    assert.deepEqual(resume(whole, erased), []);
    assert.deepEqual(resume(erased, whole), []);
  });

  test("fails if its last offset holds another record", () => {
    assert.throws(() => resume(batchOf("one"), batchOf("other")), { code: "DATA_LOSS" });
  });
});
