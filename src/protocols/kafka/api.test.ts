import assert from "node:assert/strict";
import { test } from "node:test";
import { api } from "./api.ts";
import type { RequestOf, ResponseOf } from "./api.ts";
import { WireReader, WireWriter } from "./wire.ts";

const EXAMPLE = api({
  key: 1,
  name: "Example",
  min: 0,
  max: 4,
  flexibleFrom: 3,
  request: {
    old: { type: "int8", until: 1 },
    text: { type: "string", nullableSince: 2 },
    rows: { array: { id: "int16" }, since: 1, default: [] },
    limit: { type: "int32", since: 2, default: -1 },
    hint: { struct: { note: "string" }, since: 4, tag: 7 },
  },
  response: { errorCode: "int16" },
} as const);

function encoded(value: Parameters<typeof EXAMPLE.encodeRequest>[1], version: number): Buffer {
  const writer = new WireWriter();
  EXAMPLE.encodeRequest(writer, value, version);
  return Buffer.concat(writer.finish());
}

const REQUEST = { old: 5, text: null, rows: [{ id: 2 }], limit: 9, hint: { note: "n" } };

test("each version has its own fields and forms", () => {
  const bytes = [0, 1, 2, 3, 4].map((version) => encoded(REQUEST, version).toString("hex"));
  assert.deepEqual(bytes, [
    "05" + "0000",
    "05" + "0000" + "00000001" + "0002",
    "ffff" + "00000001" + "0002" + "00000009",
    "00" + "02" + "000200" + "00000009" + "00",
    // One tagged field: tag 7, 3 bytes.
    "00" + "02" + "000200" + "00000009" + "01" + "0703" + "026e00",
  ]);
});

test("fields that a version does not have are read as their defaults", () => {
  const decoded = [0, 4].map((version) =>
    EXAMPLE.decodeRequest(new WireReader(encoded(REQUEST, version)), version),
  );
  const [first, last]: (RequestOf<typeof EXAMPLE> | undefined)[] = decoded;
  assert.deepEqual(first, { old: 5, text: "", rows: [], limit: -1 });
  assert.deepEqual(last, { ...REQUEST, old: 0 });
});

test("fields with a default can be omitted, and others cannot", () => {
  assert.equal(encoded({ old: 0, text: "" }, 2).toString("hex"), "0000" + "00000000" + "ffffffff");
  // The response has one field without a default, so that an empty object is no response.
  const isErrorCodeRequired: object extends ResponseOf<typeof EXAMPLE> ? false : true = true;
  assert.ok(isErrorCodeRequired);
});

test("null is refused where a version does not allow it", () => {
  assert.throws(() => EXAMPLE.decodeRequest(new WireReader(Buffer.of(5, 255, 255)), 0), {
    code: "INVALID_ARGUMENT",
    message: /the Example request \(version 0\) is malformed: a non-nullable string is null/,
  });
});
