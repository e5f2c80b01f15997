import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import fc from "fast-check";
import { seededRandom } from "../index.ts";
import { CRC32_FOLD_BYTES_MIN, crc32Concat, shortCrc32, withFolding } from "./crc32.ts";
import { crc32c } from "./crc32c.ts";
import { FOLD_BYTES_MAX } from "./fold.ts";

function randomBytes(length: number): Uint8Array {
  return Uint8Array.from(fc.sample(fc.noBias(fc.nat(255)), length));
}

test("the checksums of two parts give that of both, and the reverse", () => {
  const first = randomBytes(44);
  for (const bytes of [0, 1, 2, 255, 4_097, 2 ** 17, 2 ** 25 - 1]) {
    const second = Buffer.alloc(bytes, "second");
    const both = crc32(Buffer.concat([first, second]));
    assert.equal(crc32Concat(crc32(first), crc32(second), bytes), both);
    assert.equal(crc32Concat(crc32(first), both, bytes), crc32(second));
  }
});

test("the checksum of a short range is that of zlib", () => {
  const bytes = randomBytes(2_000);
  for (const before of [0, 1, 0xffffffff, crc32("before")]) {
    for (const to of [4, 5, 48, bytes.length]) {
      assert.equal(shortCrc32(bytes, 3, to, before), crc32(bytes.subarray(3, to), before));
    }
    assert.equal(shortCrc32(bytes, 3, 3, before), before);
  }
});

test("folding gives the checksum of zlib, which sees only a small part of long input", () => {
  const random = seededRandom(1);
  const bytes = new Uint8Array(3 * FOLD_BYTES_MAX).map(() => random.u32());
  let seenBytes = 0;
  const folded = withFolding((part, before) => {
    seenBytes += part.length;
    return crc32(part, before);
  });
  const edges = [20, CRC32_FOLD_BYTES_MIN, FOLD_BYTES_MAX, FOLD_BYTES_MAX + CRC32_FOLD_BYTES_MIN];
  for (const edge of [...edges, 2 * FOLD_BYTES_MAX]) {
    for (let length = edge - 19; length < edge + 20; length++) {
      const start = length % 17;
      const part = bytes.subarray(start, start + length);
      const before = random.u32();
      // Both checksums share one memory.
      crc32c(part);
      assert.equal(folded(part, before), crc32(part, before), `${length} bytes`);
    }
  }
  seenBytes = 0;
  assert.equal(folded(bytes), crc32(bytes));
  assert.ok(seenBytes < 1_000);
  assert.equal(folded(new Uint8Array(0), 7), 7);
});
