import assert from "node:assert/strict";
import { test } from "node:test";
import { planRetention } from "./default-retention.ts";
import type { SegmentFacts } from "./default-retention.ts";

/** Segments with ten entries, ten offsets and 100 bytes each, which took `fillMs` each. */
function segments(count: number, fillMs: (k: number) => number = () => 60_000): SegmentFacts[] {
  let timeMs = 0;
  return Array.from({ length: count }, (_, k) => ({
    sizeBytes: 100,
    end: {
      index: 1 + (k + 1) * 10,
      offset: (k + 1) * 10,
      term: 1,
      appendedAt: (timeMs += fillMs(k)),
    },
  }));
}
const start = { index: 1, offset: 0, retentionBytes: 0, retentionMs: 0 };
const now = {
  agesMs: Array<number>(50).fill(99_000),
  commitIndex: 1_000,
  firstNeededIndex: Infinity,
};

test("without a rule nothing is deleted, and the active segment is never deleted", () => {
  assert.equal(planRetention(segments(50), start, now), undefined);
  assert.equal(planRetention(segments(1), { ...start, retentionBytes: 1 }, now), undefined);
});

test("by size: at least the configured bytes remain", () => {
  const rule = { ...start, retentionBytes: 250 };
  assert.equal(planRetention(segments(3), rule, now), undefined);
  assert.deepEqual(planRetention(segments(4), rule, now), { ...rule, index: 11, offset: 10 });
});

test("by age: segments older than the limit are deleted", () => {
  assert.equal(planRetention(segments(4), { ...start, retentionMs: 98_999 }, now)?.offset, 10);
  assert.equal(planRetention(segments(4), { ...start, retentionMs: 99_000 }, now), undefined);
});

test("one pass deletes at most a tenth of the segments, but at least one", () => {
  const rule = { ...start, retentionMs: 1 };
  assert.equal(planRetention(segments(50), rule, now)?.offset, 50);
  assert.equal(planRetention(segments(5), rule, now)?.offset, 10);
});

test("a pass deletes more if a tenth would be slower than the appends, then or now", () => {
  const rule = { ...start, retentionMs: 1 };
  const fastThen = segments(50, (k) => (k < 20 ? 1_000 : 60_000));
  assert.equal(planRetention(fastThen, rule, now)?.offset, 200);
  const fastNow = segments(50, (k) => (k < 30 ? 60_000 : 1_000));
  assert.equal(planRetention(fastNow, { ...start, retentionBytes: 1 }, now)?.offset, 200);
});

test("segments without a readable record are all deleted in one pass", () => {
  assert.equal(planRetention(segments(50), { ...start, offset: 400 }, now)?.index, 401);
  const ofTopics = segments(50).map(({ end }) => ({ sizeBytes: 0, end: { ...end, offset: 0 } }));
  assert.equal(planRetention(ofTopics, start, { ...now, firstNeededIndex: 301 })?.index, 301);
});

test("uncommitted entries are not deleted", () => {
  const rule = { ...start, retentionMs: 1 };
  assert.equal(planRetention(segments(50), rule, { ...now, commitIndex: 25 })?.offset, 20);
  assert.equal(planRetention(segments(50), rule, { ...now, commitIndex: 5 }), undefined);
});

test("a log start within a segment does not decrease", () => {
  const within = { ...start, index: 1, offset: 13, retentionBytes: 250 };
  assert.deepEqual(planRetention(segments(4), within, now), { ...within, index: 11 });
});
