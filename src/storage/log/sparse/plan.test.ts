import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver } from "#base";
import { SegmentAges } from "../retention/segment-ages.ts";
import { planMerges } from "./plan.ts";
import type { MergeCandidate, MergeRule } from "./plan.ts";

const MiB = 2 ** 20;
const HOUR_MS = 3_600_000;
const RULE: MergeRule = { segmentBytesMax: 64 * MiB, newestMs: undefined };

type Given = Partial<MergeCandidate> & { readonly liveBytes: number };

function candidatesOf(given: readonly Given[]): MergeCandidate[] {
  const rest = { isWorthAlone: false, isCold: false, fromMs: 0, toMs: 0 };
  return given.map((each, at) => ({
    ...rest,
    firstIndex: at,
    endIndex: at + 1,
    sizeBytes: each.liveBytes,
    ...each,
  }));
}

const plan = (given: readonly Given[], rule = RULE): number[][] =>
  planMerges(candidatesOf(given), rule).map((inputs) => inputs.map((each) => each.firstIndex));

const DEAD = { liveBytes: 0, isWorthAlone: true };

test("segments without records become one, and a full neighbour is not copied", () => {
  assert.deepEqual(plan([{ liveBytes: 60 * MiB }, DEAD, DEAD, { liveBytes: 60 * MiB }]), [[1, 2]]);
});

test("a small segment takes its neighbours, unless that needs a download", () => {
  assert.deepEqual(plan([{ liveBytes: 1_000 }, DEAD]), [[0, 1]]);
  assert.deepEqual(plan([{ liveBytes: 1_000, isCold: true }, DEAD]), [[1]]);
});

test("a small cold segment between two empty ones takes both", () => {
  const empty = { liveBytes: 0 };
  const small = { liveBytes: 40_000, isCold: true };
  const rule = { ...RULE, segmentBytesMax: 65_536 };
  assert.deepEqual(plan([small, empty, small, empty, small], rule), [[1, 2, 3]]);
  assert.deepEqual(plan([small, empty, small, small], rule), []);
  assert.deepEqual(plan([empty, { liveBytes: MiB, isCold: true }, empty]), []);
});

test("a merge never crosses a segment that is no candidate", () => {
  assert.deepEqual(plan([DEAD, { ...DEAD, firstIndex: 5, endIndex: 6 }]), [[0], [5]]);
});

test("the result fits into a segment", () => {
  const third = { liveBytes: 30 * MiB, isWorthAlone: true };
  assert.deepEqual(plan([third, third, third]), [[0, 1], [2]]);
});

test("segments that are a third full become full ones, except those that can still grow", () => {
  const third = { liveBytes: 21 * MiB, isCold: true };
  assert.deepEqual(plan(Array(8).fill(third)), [
    [0, 1, 2],
    [3, 4, 5],
  ]);
  const large = { liveBytes: 50 * MiB, isCold: true };
  assert.deepEqual(plan([large, { liveBytes: MiB, isCold: true }, large]), []);
});

test("a result spans at most a year, so that the segments before it get their full age", () => {
  const MONTH_MS = 730 * HOUR_MS;
  const startMs = Date.UTC(2030, 0);
  const months = Array.from({ length: 30 }, (_, at) => ({
    ...DEAD,
    fromMs: startMs + at * MONTH_MS,
    toMs: startMs + (at + 1) * MONTH_MS,
  }));
  const ends = [0, ...plan(months).map((inputs) => (inputs.at(-1) as number) + 1), 30];
  const segments = ends.map((month) => ({
    end: { index: 0, offset: 0, term: 0, appendedAt: startMs + month * MONTH_MS },
  }));
  const nowMs = startMs + 30 * MONTH_MS;
  const clock = { now: () => nowMs, monotonic: () => 0, after: () => () => undefined };
  const ages = new SegmentAges({ clock, observer: silentObserver }, nowMs);
  assert.equal(ages.of(segments, nowMs, 24 * MONTH_MS)[0], 30 * MONTH_MS);
  assert.deepEqual(ends, [0, 12, 24, 30, 30]);
});

test("with tiering, records are not merged with much younger ones", () => {
  const hourly = [0, 1].map((at) => ({
    liveBytes: 100,
    fromMs: at * HOUR_MS,
    toMs: (at + 1) * HOUR_MS,
  }));
  assert.deepEqual(plan(hourly, { ...RULE, newestMs: 5 * HOUR_MS }), []);
  assert.deepEqual(plan(hourly, { ...RULE, newestMs: 50 * HOUR_MS }), [[0, 1]]);
});

for (const isCold of [false, true]) {
  test(`a ${isCold ? "cold" : "local"} byte is copied only a few times, and few segments remain`, () => {
    const count = 2_000;
    const bytes = 100_000;
    let segments: Given[] = [];
    let copiedBytes = 0;
    for (let n = 0; n < count; n++) {
      const all = candidatesOf([...segments, { liveBytes: bytes, isWorthAlone: true }]);
      const merges = planMerges(all, RULE);
      segments = all.flatMap((each) => {
        const inputs = merges.find((merge) => merge.includes(each));
        if (inputs === undefined) return [{ liveBytes: each.liveBytes, isCold }];
        if (inputs[0] !== each) return [];
        const liveBytes = inputs.reduce((sum, input) => sum + input.liveBytes, 0);
        copiedBytes += liveBytes;
        return [{ liveBytes, isCold }];
      });
    }
    assert.ok(copiedBytes < 10 * count * bytes, `${copiedBytes / count / bytes} copies`);
    assert.ok(segments.length < 25, `${segments.length} segments`);
  });
}
