import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOfHex, integerOf } from "./content.ts";
import { bytesOf, draftOf } from "./draft.ts";

test("a draft keeps all bytes, and has no line end that its field would change", () => {
  const samples = ["", "61", "61 0a", "61 0d 0a", "ef bb bf 61", "00 00 00 2a", "ff c3"];
  for (const bytes of [null, ...samples.map((hex) => bytesOfHex(hex) ?? assert.fail(hex))]) {
    const line = draftOf(bytes, "input");
    const area = draftOf(bytes, "textarea");
    assert.deepEqual([bytesOf(line, "it"), bytesOf(area, "it")], [bytes, bytes]);
    assert.doesNotMatch(line.text ?? "", /[\r\n]/);
    assert.doesNotMatch(area.text ?? "", /\r/);
  }
  for (const text of ["0", "0g", "0x00"]) {
    assert.throws(() => bytesOf({ text, isHex: true }, "the key"), /the key is not valid hex/);
  }
});

test("keys of 4 and 8 bytes are exact signed numbers", () => {
  const digitsOf = (hex: string): unknown => integerOf(Buffer.from(hex, "hex"))?.digits;
  assert.deepEqual(["0000002a", "fffffffe", "7fffffffffffffff", "002a"].map(digitsOf), [
    "42",
    "-2",
    "9223372036854775807",
    undefined,
  ]);
});
