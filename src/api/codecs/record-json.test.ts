import assert from "node:assert/strict";
import { test } from "node:test";
import type { DecodedRecord, RecordInput } from "#base";
import { readRecordLine, recordToJson } from "./record-json.ts";

function read(line: string | Uint8Array): RecordInput | undefined {
  return readRecordLine(Buffer.from(line), "line 3");
}

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");

const RECORDS: readonly DecodedRecord[] = [
  { offset: 0, timestampMs: 0, key: null, value: bytes(""), headers: [] },
  { offset: 1, timestampMs: 7, key: bytes("k"), value: null, headers: [] },
  {
    offset: 2 ** 53 - 1,
    timestampMs: 1_700_000_000_000,
    key: bytes("\xff"),
    value: bytes('"\n\u0000'),
    headers: [
      { key: "ä", value: bytes("\x80") },
      { key: "", value: null },
    ],
  },
];

test("a record is unchanged after it was written and read as JSON", () => {
  for (const { offset, ...record } of RECORDS) {
    const line = recordToJson({ offset, ...record });
    assert.ok(!line.includes("\n"));
    assert.equal((JSON.parse(line) as { offset: number }).offset, offset);
    const copy = read(line) ?? {};
    assert.deepEqual({ headers: [], ...withoutUndefined(copy) }, withoutNull(record));
  }
});

/** A record of the log has null for an absent key. */
function withoutNull({ key, ...rest }: Omit<DecodedRecord, "offset">): object {
  return key === null ? rest : { key, ...rest };
}

function withoutUndefined(value: object): object {
  return Object.fromEntries(Object.entries(value).filter(([, field]) => field !== undefined));
}

test("an invalid record is rejected with its line", () => {
  for (const line of [
    "{",
    "[]",
    "null",
    "{}",
    '{"value":1}',
    '{"value":"a","value_base64":"YQ=="}',
    '{"value_base64":"*"}',
    '{"value_base64":7}',
    '{"value":"a","colour":"green"}',
    '{"value":"a","timestamp_ms":1.5}',
    '{"value":"a","headers":"k"}',
    '{"value":"a","headers":{"k":1}}',
    '{"value":"a","headers":{"k":{}}}',
    '{"value":"a","headers":{"\\ud83d":"v"}}',
    '{"value":"a","partition":1}',
    '{"value":"a","topic":"orders"}',
    '{"value":"a","headers":[{"key":"k"}]}',
    '{"value":"a","headers":[{"value":"v"}]}',
    '{"value":"a","headers":[{"key":null,"value":"v"}]}',
    '{"value":"a","timestamp_ms":-1}',
    '{"value":"a","timestamp_ms":null}',
    '{"value":"a","timestamp_ms":9007199254740993}',
    '{"value":"cut \\ud83d"}',
    '{"value":"a","key":"\\ude00 cut"}',
    '{"value":"a","headers":[{"key":"\\ud83d","value":"v"}]}',
    '{"value":"a","headers":[{"key":"k","value":"\\ud83d"}]}',
  ]) {
    assert.throws(() => read(line), { code: "INVALID_ARGUMENT", message: /^line 3/ }, line);
  }
  assert.throws(() => read(bytes('{"value":"\xff"}')), /^ProglogError: line 3 is not UTF-8/);
});

test("a value that is not text is named with its type", () => {
  for (const [value, found] of [
    ["12.5", "not 12.5"],
    ["12345678901234567890", "not a number beyond 2^53−1"],
    ["true", "not true"],
    ['{"price":1.5}', "not an object; serialize JSON values to a string first"],
    ["[1,2]", "not an array; serialize JSON values to a string first"],
  ] as const) {
    const message = `line 3: "value" must be a string or null, ${found}`;
    assert.throws(() => read(`{"value":${value}}`), { message });
  }
});

test("white space and byte-order marks around a record are skipped", () => {
  for (const line of ["", "  ", "\r", "\t\r", "\ufeff", "\ufeff\r", "\ufeff \ufeff"]) {
    assert.equal(read(line), undefined, JSON.stringify(line));
  }
  for (const line of [
    '{"value":"a"}\r',
    '\ufeff{"value":"a"}',
    '\ufeff \ufeff{ "value" : "a" } ',
  ]) {
    assert.deepEqual(read(line)?.value, bytes("a"));
  }
  assert.deepEqual(read('{"value":"\ufeffa"}')?.value, Buffer.from("\ufeffa"));
});

test("a record that was read may have a negative timestamp, and its copy gets the time of its append", () => {
  const copy = read('{"offset":4,"timestamp_ms":-1,"value":"a"}');
  assert.deepEqual([copy?.value, copy?.timestampMs], [bytes("a"), undefined]);
});

test("headers can be an object", () => {
  assert.deepEqual(read('{"value":"a","headers":{"trace":"7","__proto__":null}}')?.headers, [
    { key: "trace", value: bytes("7") },
    { key: "__proto__", value: null },
  ]);
  const many = Object.fromEntries(Array.from({ length: 1_001 }, (_, n) => [`h${n}`, ""]));
  assert.throws(() => read(JSON.stringify({ value: "a", headers: many })), /than 1000 headers/);
});

test("an unknown field is named with the nearest known one", () => {
  assert.throws(() => read('{"value":"a","timestampMs":1}'), /did you mean "timestamp_ms"/);
  assert.throws(() => read('{"value":"a","header":{}}'), /did you mean "headers"/);
  assert.throws(() => read('{"value":"a","colour":1}'), /"colour"; the fields are/);
});

test("a record of a topic names its source, and can be appended as it was read", () => {
  const record = { offset: 4, timestampMs: 7, key: null, value: bytes("a"), headers: [] };
  const line = recordToJson(record, { topic: "orders", partition: 2 });
  assert.equal(line, '{"offset":4,"timestamp_ms":7,"topic":"orders","partition":2,"value":"a"}');
  assert.deepEqual(read(line), read(recordToJson(record)));
});
