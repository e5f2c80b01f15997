import assert from "node:assert/strict";
import { test } from "node:test";
import { Shares } from "#base";
import { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { SegmentsAhead } from "./read-ahead.ts";

test("the result of a segment that has changed is dropped, and the budget returns", async () => {
  const all = [0, 1, 2, 3].map((firstIndex) => ({
    firstIndex,
    generation: 0,
    indexMemoryBytes: 0,
    throwIfRemoved: () => undefined,
  }));
  const segments = all as unknown as [Segment, Segment, Segment, Segment];
  const budget = new Shares(3);
  const ahead = new SegmentsAhead(new SegmentList(segments), budget, ({ firstIndex }) =>
    Promise.resolve(firstIndex),
  );
  ahead.widen();
  assert.equal(await ahead.take(segments[0]), 0);
  for (const segment of all) segment.generation += 1;
  assert.equal(await ahead.take(segments[1]), undefined);
  assert.equal(await ahead.take(segments[2]), 2);
  await ahead.drop();
  assert.equal(budget.total, 0);
  budget.add("", 3);
  assert.equal(await ahead.take(segments[3]), undefined);
});

test("a reader continues if an edit removes the last segment that is being read ahead", async () => {
  const segmentAt = (firstIndex: number): Segment => {
    const throwIfRemoved = (): void => assert.ok(list.has(segment), "the segment was removed");
    const fields = { firstIndex, end: { index: firstIndex + 1 }, indexMemoryBytes: 0 };
    const segment = { ...fields, throwIfRemoved } as unknown as Segment;
    return segment;
  };
  const list = new SegmentList([0, 1, 2, 3].map(segmentAt));
  const ahead = new SegmentsAhead(list, new Shares(8), ({ firstIndex }) =>
    Promise.resolve(firstIndex),
  );
  ahead.widen();
  ahead.widen();
  assert.equal(await ahead.take(list.first), 0);
  list.replace(list.all.slice(2, 3), [segmentAt(2)]);
  for (const segment of list.all.slice(1)) {
    assert.equal(await ahead.take(segment), segment.firstIndex);
  }
});
