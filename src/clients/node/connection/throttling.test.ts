import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { Deadline, ThrottledTime } from "./throttling.ts";

test("overlapping delays count once, and the count stops when the last one ends", (t) => {
  let nowMs = 1_000;
  t.mock.method(performance, "now", () => nowMs);
  const throttled = new ThrottledTime();
  const ends = [throttled.begin(), throttled.begin()];
  for (const end of ends) {
    nowMs += 100;
    end();
  }
  throttled.add(50);
  nowMs += 5_000;
  assert.equal(throttled.totalMs, 200);
  throttled.begin();
  nowMs += 30;
  assert.equal(throttled.totalMs, 230);
});

test("only later delays postpone a deadline, and only up to a limit", (t) => {
  t.mock.method(performance, "now", () => 0);
  const throttled = { totalMs: 700 };
  const deadline = new Deadline(1_000, throttled);
  throttled.totalMs += 50;
  assert.equal(deadline.atMs, 1_050);
  throttled.totalMs = Infinity;
  assert.equal(deadline.atMs, 1_000 + limits.throttledMsMax);
});
