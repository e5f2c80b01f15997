import assert from "node:assert/strict";
import { test } from "node:test";
import { jobs, readerOf, reasons, schemaOf } from "../testing/direct.ts";

const avro = (type: unknown) => schemaOf("AVRO", JSON.stringify(type));
const record = (...fields: object[]) => ({ type: "record", name: "R", fields });
const withField = (type: unknown, more = {}) => avro(record({ name: "a", type, ...more }));
const enumOf = (symbols: string[], more = {}) => ({ type: "enum", name: "E", symbols, ...more });
const LONG_MIN = [...Array<number>(9).fill(255), 1];

test("the canonical text of Avro drops spelling, and keeps attributes and digits", () => {
  const money = avro({ type: "fixed", name: "x.Money", size: 2 });
  const text = `{ "name": "x.R", "z": 1, "b": 2, "type": "record", "fields": [
    {"default": 9223372036854775807, "type": {"type": "long"}, "name": "a"},
    {"name": "b", "type": ["x.R", "x.Money", {"type": "enum", "namespace": "x", "name": "E", "symbols": []}]}]}`;
  const head =
    '{"type":"record","name":"R","namespace":"x","fields":[{"name":"a","type":"long","default":9223372036854775807},{"name":"b","type":["R","Money",{"type":"enum","name":"E","symbols":[]}]}]';
  assert.deepEqual(jobs.parse(schemaOf("AVRO", text, { money })), {
    canonical: `${head},"z":1,"b":2}`,
    normalized: `${head},"b":2,"z":1}`,
  });
});

test("comments of Avro are dropped, except in strings", () => {
  const text = `/* A "licence".
    */ { "type": /**/ "int", // The "unit.
    "doc": "\\"http://a/*b*/" } // The end`;
  assert.equal(
    jobs.parse(schemaOf("AVRO", text)).canonical,
    '{"type":"int","doc":"\\"http://a/*b*/"}',
  );
  for (const invalid of ['"int" /* open', '"int" /', "1/**/2"]) {
    assert.throws(() => jobs.parse(schemaOf("AVRO", invalid)), /not JSON/);
  }
});

test("invalid Avro schemas are refused", () => {
  const deep = Array.from({ length: 65 }).reduce((items) => ({ type: "array", items }), "int");
  for (const [type, reason] of [
    ["Other", /not defined/],
    [["int", "int"], /used twice/],
    [[["int"]], /cannot directly contain another union/],
    [{ type: "map" }, /no "values"/],
    [enumOf(['a"']), /not a valid name/],
    [enumOf(["A"], { default: "B" }), /default/],
    [record(), /defined twice/],
    [deep, /64 levels/],
  ] as const) {
    assert.throws(() => jobs.parse(withField(type)), reason);
  }
});

test("Avro's rules of resolution name the field", () => {
  for (const [reader, writer, expected] of [
    [withField("long"), withField("int"), /^$/],
    [withField("int"), withField("long"), /^field "a": long cannot be read as int$/],
    [withField("int"), withField(["null", "int"]), /"a": null/],
    [withField(["null", "R"]), withField(["R", "null"]), /^$/],
    [withField("int"), avro(record()), /"a".*no valid default/],
    [withField("int", { default: null }), avro(record()), /"a".*no valid default/],
    [withField("int", { default: 1 }), avro(record()), /^$/],
    [withField("int", { name: "b", aliases: ["a"] }), withField("int"), /^$/],
    [withField(enumOf(["A"])), withField(enumOf(["A", "B"])), /"a".*lacks B/],
    [withField(enumOf(["A"], { default: "A" })), withField(enumOf(["A", "B"])), /^$/],
  ] as const) {
    assert.match(reasons(reader, writer), expected);
  }
});

test("a primitive type of Avro is readable only as itself and as its promotions", () => {
  // From "Schema Resolution" in Avro's specification.
  const readersOf = {
    null: ["null"],
    boolean: ["boolean"],
    int: ["int", "long", "float", "double"],
    long: ["long", "float", "double"],
    float: ["float", "double"],
    double: ["double"],
    bytes: ["bytes", "string"],
    string: ["bytes", "string"],
  };
  for (const [writer, expected] of Object.entries(readersOf)) {
    const readers = Object.keys(readersOf).filter(
      (reader) => reasons(withField(reader), withField(writer)) === "",
    );
    assert.deepEqual(readers, expected, `the readers of ${writer}`);
  }
});

test("Avro is decoded exactly", () => {
  for (const [type, bytes, json] of [
    ["long", LONG_MIN, '"-9223372036854775808"'],
    ["long", [254, 255, 255, 255, 255, 255, 255, 31], "9007199254740991"],
    ["float", [205, 204, 204, 61], "0.1"],
    [{ type: "bytes", logicalType: "decimal", scale: 2 }, [2, 251], '"-0.05"'],
    [{ type: "map", values: ["null", "int"] }, [1, 8, 2, 34, 2, 3, 0], '{"\\"":-2}'],
  ] as const) {
    assert.equal(readerOf(withField(type)).decode(bytes), `{"a":${json}}`);
  }
});

test("invalid Avro is refused with its field", () => {
  for (const [type, bytes, problem] of [
    ["int", LONG_MIN, /^a: .*32 bits/],
    ["long", LONG_MIN.with(9, 2), /^a: .*64 bits/],
    ["int", [2, 2], /unexpected bytes after the end/],
    ["string", [2, 200], /^a: .*UTF-8/],
    ["string", [4, 65], /^a: .*ends unexpectedly/],
    ["bytes", [1], /negative/],
    [enumOf(["A"]), [2], /symbol/],
    [{ type: "array", items: "boolean" }, [4, 1, 2, 0], /^a\[1\]: /],
    [{ type: "array", items: "int" }, [1, 4, 2, 0], /declared size .* does not match/],
    [{ type: "array", items: "null" }, [254, 255, 255, 127], /1000000 values/],
    ["R", [], /100 levels/],
  ] as const) {
    assert.match(readerOf(withField(type)).problem(bytes), problem);
  }
});
