import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import { CommittedLog } from "./log.ts";

// The driver learns the offsets of its own records only in this way.
test("the simulated log reports the offset of each batch before it stores the batch", () => {
  const log = new CommittedLog();
  log.create("letters", 1);
  log.produce("letters", 0, [{ value: null }, { value: null }]);
  const offsets: number[] = [];
  log.commit([
    {
      to: { topic: "letters", partition: 0 },
      batch: encodeBatch([{ value: null }], { nowMs: 1 }),
      complete: ({ baseOffset }) => void offsets.push(baseOffset, log.partition("letters").end),
    },
  ]);
  assert.deepEqual(offsets, [2, 2]);
});
