import assert from "node:assert/strict";
import { test } from "node:test";
import { freeBuffer } from "./free-buffer.ts";

test("a large buffer is freed with and without ArrayBuffer.prototype.transfer", () => {
  const views = [new Uint8Array(2 ** 20), new Uint8Array(2 ** 20)] as const;
  Object.defineProperty(views[1].buffer, "transfer", { value: undefined });
  for (const view of views) freeBuffer(view.buffer);
  assert.deepEqual([views[0].length, views[1].length], [0, 0]);
});
