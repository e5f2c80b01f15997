import assert from "node:assert/strict";
import { test } from "node:test";
import { firstKept } from "./total-retention.ts";

/** Segments of ten entries each. */
const segments = (...sizes: number[]): { firstIndex: number; sizeBytes: number }[] =>
  sizes.map((sizeBytes, at) => ({ firstIndex: 1 + 10 * at, sizeBytes }));

const ALL_COMMITTED = Number.MAX_SAFE_INTEGER;

test("nothing is cut up to the limit, and no more than needed above it", () => {
  const log = segments(...Array<number>(100).fill(10));
  assert.equal(firstKept(log, { bytesMax: 1_000, cutIndex: 0 }, ALL_COMMITTED), undefined);
  assert.equal(firstKept(log, { bytesMax: 999, cutIndex: 0 }, ALL_COMMITTED), 1);
  assert.equal(firstKept(log, { bytesMax: 970, cutIndex: 0 }, ALL_COMMITTED), 3);
});

test("segments that wait for their deletion cost no further records", () => {
  const log = segments(10, 10, 10, 10, 10);
  assert.equal(firstKept(log, { bytesMax: 30, cutIndex: 21 }, ALL_COMMITTED), undefined);
});

test("a cut advances by a tenth of the segments, and passes no uncommitted entry", () => {
  const log = segments(...Array<number>(100).fill(10));
  assert.equal(firstKept(log, { bytesMax: 40, cutIndex: 0 }, ALL_COMMITTED), 10);
  assert.equal(firstKept(log, { bytesMax: 40, cutIndex: 101 }, ALL_COMMITTED), 20);
  assert.equal(firstKept(log, { bytesMax: 40, cutIndex: 0 }, 29), 2);
  assert.equal(firstKept(log, { bytesMax: 40, cutIndex: 0 }, 30), 3);
});

test("the active segment stays, however large it is", () => {
  assert.equal(firstKept(segments(99), { bytesMax: 40, cutIndex: 0 }, ALL_COMMITTED), undefined);
  assert.equal(firstKept(segments(1, 99), { bytesMax: 40, cutIndex: 0 }, ALL_COMMITTED), 1);
});
