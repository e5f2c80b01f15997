import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { crc32Concat } from "./crc32-concat.ts";

test("the checksums of two parts give that of both, and the reverse", () => {
  const first = randomBytes(44);
  for (const bytes of [0, 1, 2, 255, 4_097, 2 ** 17, 2 ** 25 - 1]) {
    const second = Buffer.alloc(bytes, "second");
    const both = crc32(Buffer.concat([first, second]));
    assert.equal(crc32Concat(crc32(first), crc32(second), bytes), both);
    assert.equal(crc32Concat(crc32(first), both, bytes), crc32(second));
  }
});
