import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import {
  decodeError,
  encodeError,
  isError,
  isShortage,
  offsetOutOfRange,
  ProglogError,
} from "./errors.ts";

const bytes = (words: string): Uint8Array => new TextEncoder().encode(words);

test("errors between servers: unknown codes become INTERNAL, and invalid input never throws", () => {
  const error = new ProglogError("SEQUENCE_GAP", "a gap", { details: { next: "7" } });
  const { code, message, details, notAppended } = decodeError(encodeError(error));
  assert.deepEqual(
    [code, message, details, notAppended],
    ["SEQUENCE_GAP", "a gap", { next: "7" }, false],
  );
  for (const words of ["", "null", "[]", '"x"', '{"code":"NEW"}', '{"code":"__proto__"}', "{"]) {
    assert.equal(decodeError(bytes(words)).code, "INTERNAL", words);
  }
  assert.deepEqual(decodeError(bytes('{"details":{"a":1,"b":"2"}}')).details, { b: "2" });
});

test("errors of another realm are errors", () => {
  const foreign: unknown = runInNewContext('Object.assign(new Error("full"), { code: "EMFILE" })');
  assert.ok(isShortage(foreign));
  assert.equal(ProglogError.from(foreign).message, "full");
  for (const other of [undefined, null, "text", { message: "" }]) assert.ok(!isError(other));
});

test("instanceof accepts the errors of another copy of the class, and respects subclasses", async () => {
  const url = new URL("errors.ts?copy", import.meta.url);
  const copy = (await import(url.href)) as { ProglogError: typeof ProglogError };
  assert.notEqual(copy.ProglogError, ProglogError);
  class Special extends ProglogError {}
  const values = [
    new copy.ProglogError("CLOSED", ""),
    new Special("CLOSED", ""),
    new Error(),
    null,
  ];
  assert.deepEqual(
    values.map((value) => [value instanceof ProglogError, value instanceof Special]),
    [
      [true, false],
      [true, true],
      [false, false],
      [false, false],
    ],
  );
});

test("numeric details are also fields, which are undefined if the detail is missing", () => {
  const sent = offsetOutOfRange(9, { lowestOffset: 0, highWatermark: 5 });
  const { lowest, next, added } = decodeError(encodeError(sent));
  assert.deepEqual([lowest, next, added], [0, 5, undefined]);
});
