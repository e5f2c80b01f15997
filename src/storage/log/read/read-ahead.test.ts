import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { AheadBudget, SegmentsAhead } from "./read-ahead.ts";

test("the result of a segment that has changed is dropped, and the budget returns", async () => {
  const all = [0, 1, 2, 3].map((firstIndex) => ({
    firstIndex,
    generation: 0,
    indexMemoryBytes: 0,
    throwIfRemoved: () => undefined,
  }));
  const segments = all as unknown as [Segment, Segment, Segment, Segment];
  const budget = new AheadBudget(() => true);
  const ahead = new SegmentsAhead(new SegmentList(segments), budget, ({ firstIndex }) =>
    Promise.resolve(firstIndex),
  );
  ahead.widen();
  assert.equal(await ahead.take(segments[0]), 0);
  for (const segment of all) segment.generation += 1;
  assert.equal(await ahead.take(segments[1]), undefined);
  assert.equal(await ahead.take(segments[2]), 2);
  await ahead.drop();
  for (let n = 0; n < limits.segmentsAheadWhileWritingMax; n++) assert.ok(budget.take());
  assert.equal(await ahead.take(segments[3]), undefined);
});
