import assert from "node:assert/strict";
import { test } from "node:test";
import { usableHeapBytes } from "./heap-size.ts";

const MiB = 2 ** 20;
const usableMiB = (limitMiB: number, flags: string): number =>
  usableHeapBytes(1_000 * MiB, limitMiB * MiB, flags) / MiB;

test("a large young generation does not count as heap for callers", () => {
  assert.equal(usableMiB(792, "--max-old-space-size=600"), 648);
  assert.equal(usableMiB(792, "--max-old-space-size=100 --max_old_space_size=600"), 648);
  assert.equal(usableMiB(792, "--max-old-space-size-percentage=60 --max-old-space-size=9"), 648);
});

test("V8's limit applies if it is lower, or if no flag sets the old space", () => {
  assert.equal(usableMiB(624, "--max-old-space-size=600"), 624);
  assert.equal(usableMiB(792, ""), 792);
  assert.equal(usableMiB(792, "--max-old-space-size=0"), 792);
});
