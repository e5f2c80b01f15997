import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { type Point, quantileMs, rateOf, type Sample, withPoint, withSample } from "./series.ts";

test("a quantile counts only the durations between two histograms", () => {
  const of = (...counts: number[]) => ({ boundsMs: [1, 5, 10], counts });
  const before = of(1_000, 0, 0, 0);
  assert.equal(quantileMs(before, of(1_000, 10, 10, 0), 0.25), 3);
  assert.equal(quantileMs(before, of(1_000, 10, 10, 0), 0.75), 7.5);
  assert.equal(quantileMs(before, of(1_000, 0, 0, 1), 0.99), 10);
  assert.equal(quantileMs(before, before, 0.5), null);
});

test("a rate needs two samples, forgets old ones, and survives a pause", () => {
  let samples: Sample<number>[] = [];
  const add = (atMs: number, value: number): number | null => {
    samples = withSample(samples, { atMs, value });
    return rateOf(samples, (total) => total);
  };
  assert.equal(add(0, 0), null);
  assert.equal(add(1_000, 5_000), 5_000);
  assert.equal(add(1_000 + limits.rateSpanMs, 5_000), 0);
  assert.equal(add(101_000 + limits.rateSpanMs, 6_000), 10);
  assert.equal(samples.length, 2);
});

test("a chart has a gap for a pause, and a limited number of points", () => {
  const paused = withPoint([{ atMs: 0, values: [1] }], { atMs: 60_000, values: [2] });
  assert.deepEqual(
    paused.map(({ values }) => values),
    [[1], [null], [2]],
  );
  let points: Point[] = [];
  for (let second = 0; second < 1_000; second++) {
    points = withPoint(points, { atMs: second * 1_000, values: [second] });
  }
  assert.equal(points.length, limits.chartSpanMsMax / 1_000 + 1);
  assert.deepEqual(withPoint(points, { atMs: 5, values: [0] }), [{ atMs: 5, values: [0] }]);
});
