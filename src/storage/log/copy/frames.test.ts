import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch, ENTRY_TYPE, ProglogError } from "#base";
import { encodeFrames, FrameReader } from "./frames.ts";

test("the intact frames before a damaged one are returned before the error", () => {
  const entries = [1, 2, 3].map((index) => {
    const payload = encodeBatch([{ value: Buffer.from("x") }], { nowMs: 1, baseOffset: index });
    const place = { index, term: 1, baseOffset: index, appendedAt: 1 };
    return { ...place, type: ENTRY_TYPE.records, recordCount: 1, payload };
  });
  for (const [skippedBytes, message] of [
    [0, /invalid length/],
    [8, /invalid checksum/],
  ] as const) {
    const { bytes, positions } = encodeFrames(entries);
    bytes.fill(0, (positions[2] as number) + skippedBytes);
    const steps = new FrameReader(undefined, (why) => new ProglogError("DATA_LOSS", why)).take(
      bytes,
    );
    assert.equal(steps.next().value?.entries.length, 2);
    assert.throws(() => steps.next(), message);
  }
});
