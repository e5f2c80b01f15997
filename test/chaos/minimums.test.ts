import assert from "node:assert/strict";
import { test } from "node:test";
import { perMinute } from "./minimums.ts";
import { checkMinimums } from "./outcome.ts";

const NEEDS = { commits: perMinute(2), handovers: perMinute(5, { atLeast: 0 }) };

function messagesOf(counts: Record<string, number>, minutes: number): string[] {
  return checkMinimums(NEEDS, counts, minutes).map(({ message }) => message);
}

test("counts that are enough for a short run fail a long one", () => {
  const counts = { commits: 38, handovers: 21 };
  assert.deepEqual(messagesOf(counts, 5), []);
  assert.deepEqual(messagesOf(counts, 20), [
    "too little happened: 21 handovers, but at least 95 are required",
  ]);
});

test("no rate applies to a run of less than a minute", () => {
  assert.deepEqual(messagesOf({}, 0.75), [
    "too little happened: 0 commits, but at least 1 are required",
  ]);
});
