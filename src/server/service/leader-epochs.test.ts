import assert from "node:assert/strict";
import { test } from "node:test";
import { ServedLog } from "../../../test/support/served-log.ts";
import { Semaphore } from "#base";
import { logStart, UNKNOWN_EPOCH } from "./leader-epochs.ts";

test("a partition's start is read once, and again after retention has moved it", async (t) => {
  const log = await ServedLog.start();
  for (let count = 0; count < 2; count++) await log.append({ value: null });
  const reads = t.mock.method(log.reader, "read").mock;
  const lookup = { sender: "", term: log.term + 1, endMs: Infinity, turns: new Semaphore(1) };
  const late = { ...lookup, endMs: 0 };
  for (const offset of [0, 1]) {
    await log.deleteBefore(offset);
    assert.deepEqual(await logStart(log.reader, late), { offset, leaderEpoch: UNKNOWN_EPOCH });
    for (const each of [lookup, late]) {
      assert.deepEqual(await logStart(log.reader, each), { offset, leaderEpoch: log.term });
    }
    assert.equal(reads.callCount(), offset + 1);
  }
});
