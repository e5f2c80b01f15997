import assert from "node:assert/strict";
import { test } from "node:test";
import { IO_FAILED, isKnownEnding } from "./known-endings.ts";

const HEALTHY = { isRelease: false, hasFlippedBits: false };

test("a crash on a deleted topic is excused only in the release", () => {
  const words = "  code: 'UNKNOWN_LOG',";
  assert.ok(isKnownEnding({ ...HEALTHY, isRelease: true }, 1, words));
  assert.ok(!isKnownEnding({ ...HEALTHY, hasFlippedBits: true }, 1, words));
  assert.ok(!isKnownEnding({ ...HEALTHY, isRelease: true }, 1, "AssertionError"));
});

test("damage that a truncation finds is excused only if a fault has caused it", () => {
  const words = "1332.log is damaged: restart the server to repair it from the other servers";
  assert.ok(isKnownEnding({ ...HEALTHY, hasFlippedBits: true }, IO_FAILED, words));
  assert.ok(!isKnownEnding({ ...HEALTHY, isRelease: true }, IO_FAILED, words));
  assert.ok(!isKnownEnding({ ...HEALTHY, hasFlippedBits: true }, IO_FAILED, "EIO"));
});
