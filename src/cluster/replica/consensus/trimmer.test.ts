import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Trimmer } from "./trimmer.ts";

test("segments are deleted without a pause, up to one that is held", async () => {
  let left = 100;
  let held = 30;
  const startAt = (): Promise<number> => Promise.resolve((left = Math.max(held, left - 10)));
  const trimmer = new Trimmer({ startAt }, assert.ifError);
  trimmer.start({ index: 1, offset: 0, retentionBytes: 0, retentionMs: 0 });
  await nextTurn();
  assert.equal(left, 30);
  held = 0;
  trimmer.more();
  await trimmer.idle();
  assert.equal(left, 20, "a server that stops does not wait for all");
  trimmer.more();
  await nextTurn();
  assert.equal(left, 0);
});
