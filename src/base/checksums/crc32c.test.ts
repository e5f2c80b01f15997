import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { seededRandom } from "../index.ts";
import { FOLD_BYTES_MAX, FOLD_BYTES_MIN, Folder } from "./fold.ts";
import { crc32c } from "./crc32c.ts";

test("the checksums equal those in RFC 3720, appendix B.4", () => {
  const ascending = Uint8Array.from({ length: 32 }, (_, i) => i);
  assert.equal(crc32c(new TextEncoder().encode("123456789")), 0xe3069283);
  assert.equal(crc32c(new Uint8Array(32)), 0x8a9136aa);
  assert.equal(crc32c(new Uint8Array(32).fill(0xff)), 0x62a8ab43);
  assert.equal(crc32c(ascending), 0x46dd794e);
  assert.equal(crc32c(ascending.toReversed()), 0x113fdb5c);
  assert.equal(crc32c(new Uint8Array(0)), 0);
});

test("twelve bytes per step give the same result as one bit per step, at any alignment", () => {
  const anywhere = fc.record({
    bytes: fc.uint8Array({ maxLength: 200, size: "max" }),
    skip: fc.nat({ max: 40 }),
    cut: fc.nat({ max: 40 }),
  });
  fc.assert(
    fc.property(anywhere, ({ bytes, skip, cut }) => {
      const start = Math.min(skip, bytes.length);
      const end = Math.max(start, bytes.length - cut);
      const expected = crcByBits(bytes.subarray(start, end));
      assert.equal(crc32c(bytes, start, end), expected);
      assert.equal(crc32c(bytes.subarray(start, end)), expected);
    }),
  );
});

test("long input has the same result, at every length and alignment", () => {
  assert.notEqual(Folder.create(), undefined, "the WebAssembly runs here");
  const bytes = noise(2 * FOLD_BYTES_MAX + 2 * FOLD_BYTES_MIN);
  // All lengths with one division and the first with two; then those around the end of a chunk.
  const isChecked = (length: number): boolean =>
    length < 10_500 || (length + 20) % FOLD_BYTES_MAX < 40 || isNearSecondPiece(length);
  const isNearSecondPiece = (length: number): boolean =>
    Math.abs((length % FOLD_BYTES_MAX) - FOLD_BYTES_MIN) < 3;
  for (let start = 0; start < 16; start++) {
    let register = -1;
    const end = start === 0 ? bytes.length : start === 1 ? 10_500 : 1_000;
    for (let at = start; at < end; at++) {
      register = afterByte(register, bytes[at] as number);
      if (!isChecked(at + 1 - start)) continue;
      const found =
        at % 2 === 0 ? crc32c(bytes, start, at + 1) : crc32c(bytes.subarray(start, at + 1));
      if (found !== ~register >>> 0) assert.fail(`wrong for the bytes from ${start} to ${at}`);
    }
  }
  assert.deepEqual(bytes, noise(bytes.length), "the input is unchanged");
});

test("where WebAssembly is forbidden, the table gives the result", async (t) => {
  // Before the mock, because Node's type stripping uses WebAssembly too.
  const again = "./fold.ts?forbidden";
  const fresh = (await import(again)) as { Folder: typeof Folder };
  const { WebAssembly: engine } = globalThis as unknown as { WebAssembly: { Module: () => void } };
  const compile = t.mock.method(engine, "Module", function forbidden() {
    throw new Error("refused by the content security policy");
  });
  t.mock.getter(Folder, "shared", () => fresh.Folder.shared);
  const bytes = noise(10_000);
  crc32c(bytes, 0, FOLD_BYTES_MIN - 1);
  assert.equal(compile.mock.callCount(), 0, "short input compiles nothing");
  assert.equal(crc32c(bytes), crcByBits(bytes));
  assert.equal(crc32c(bytes, 1), crcByBits(bytes.subarray(1)));
  assert.equal(compile.mock.callCount(), 1, "it is tried once");
});

function noise(length: number): Uint8Array {
  const random = seededRandom(1);
  return new Uint8Array(length).map(() => random.u32());
}

function crcByBits(bytes: Uint8Array): number {
  return ~bytes.reduce(afterByte, -1) >>> 0;
}

function afterByte(register: number, byte: number): number {
  let crc = register ^ byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc & 1) === 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1;
  return crc;
}
