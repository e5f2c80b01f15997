import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { fitReadAhead } from "./read-ahead.ts";

test("a call queues fewer messages while they are large, and at least one", () => {
  const counts = [0, 100, 2 ** 18, 2 ** 24].map((messageBytes) => {
    const call = new Readable({ objectMode: true, read: () => undefined });
    fitReadAhead(call, messageBytes);
    let count = 1;
    while (count < 100 && call.push("message")) count += 1;
    return count;
  });
  assert.deepEqual(counts, [16, 16, 4, 1]);
});
