import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeText, withoutByteOrderMark } from "./text.ts";

const decode = (bytes: Buffer): string => decodeText(bytes, "a.csv", "CONFIGURATION");

test("text may have a byte-order mark and any line endings", () => {
  const text = "Zoë, 漢字, 😀\r\n\r\nlast\rline";
  for (const saved of [text, `\ufeff${text}`]) {
    assert.equal(decode(Buffer.from(saved)), "Zoë, 漢字, 😀\n\nlast\nline");
    assert.equal(withoutByteOrderMark(Buffer.from(saved)).toString(), text);
  }
  assert.equal(decode(Buffer.from("\ufeff")), "");
});

test("a second byte-order mark is a character of the text", () => {
  const bytes = Buffer.from("\ufeff\ufeffa");
  assert.equal(decode(bytes), "\ufeffa");
  assert.equal(withoutByteOrderMark(bytes).toString(), "\ufeffa");
});

test("other encodings are rejected with the file's name", () => {
  for (const bytes of [
    Buffer.from("Zoë", "latin1"),
    Buffer.from("漢").subarray(0, -1),
    Buffer.from("\ufeffann", "utf16le"),
    Buffer.from("\ufeffann", "utf16le").swap16(),
    Buffer.from("ann", "utf16le"),
  ]) {
    const message = "a.csv is not UTF-8 text: save it as UTF-8";
    assert.throws(() => decode(bytes), { code: "CONFIGURATION", message });
  }
});
