import assert from "node:assert/strict";
import { test } from "node:test";
import { jobs, readerOf, reasons, schemaOf } from "../testing/direct.ts";

const json = (source: unknown) => schemaOf("JSON", source);
const open = (properties: object, more = {}) => ({ type: "object", properties, ...more });
const closed = (properties: object, more = {}) =>
  open(properties, { additionalProperties: false, ...more });
const [text, integer, number] = [{ type: "string" }, { type: "integer" }, { type: "number" }];

test("invalid JSON Schemas are refused", () => {
  for (const [source, reason] of [
    [{ type: "text" }, /one of/],
    [open({ a: 1 }), /object or a boolean/],
    [{ required: true }, /list of names/],
    [{ pattern: "(" }, /regular expression/],
    [{ $ref: "other.json" }, /not fetched/],
    [{ $ref: "#/constructor" }, /not in the schema/],
    [{ allOf: [{ $ref: "#" }] }, /itself/],
    [{ $dynamicRef: "#a" }, /not supported/],
  ] as const)
    assert.throws(() => jobs.parse(json(source)), reason);
});

test("invalid JSON is refused with its field", () => {
  const line = json({ $defs: { line: closed({ price: { multipleOf: 0.01, minimum: 0 } }) } });
  const order = open(
    { lines: { items: { $ref: "line.json#/$defs/line" } } },
    { required: ["lines"] },
  );
  const reader = readerOf(schemaOf("JSON", order, { "line.json": line }));
  for (const [value, problem] of [
    ['{"lines":[{"price":19.99}]}', /^$/],
    ["{}", /^lines: is required/],
    ['{"lines":[{},{"price":-1}]}', /^lines\[1\].price: .*minimum/],
    ['{"lines":[{"__proto__":1}]}', /__proto__: is not allowed/],
    ["{secret", /^: it is not JSON$/],
    [[34, 200, 34], /UTF-8/],
    ["[".repeat(300), /100 levels/],
  ] as const)
    assert.match(reader.problem(value), problem);
});

test("a wider JSON Schema reads a narrower one, and not the other way", () => {
  const tree = (value: object) =>
    closed({ value, next: { anyOf: [{ type: "null" }, { $ref: "#/properties/a" }] } });
  for (const [wide, narrow] of [
    [number, integer],
    [{}, { unevaluatedProperties: false }],
    [{ type: ["string", "null"] }, text],
    [{ oneOf: [text, number] }, integer],
    [{ enum: [1, 2] }, { const: 1 }],
    [{ minimum: 0 }, { exclusiveMinimum: 0 }],
    [{ maxLength: 5 }, { maxLength: 4 }],
    [{ multipleOf: 2 }, { multipleOf: 4 }],
    [text, { ...text, pattern: "a" }],
    [{ items: number }, { items: integer }],
    [closed({ b: text }), closed({})],
    [open({}), open({ b: text })],
    [open({}), closed({})],
    [open({}), open({}, { required: ["b"] })],
    [{ not: integer }, { not: number }],
    [tree(number), tree(integer)],
    [
      { allOf: [open({ b: number }), open({ c: text })] },
      { allOf: [open({ b: integer }), open({ c: text })] },
    ],
    [{ dependencies: { b: ["c"] } }, { dependencies: { b: ["c", "d"] } }],
  ]) {
    const [reader, writer] = [json(open({ a: wide })), json(open({ a: narrow }))];
    assert.equal(reasons(reader, writer), "", reader.text);
    assert.match(reasons(writer, reader), /^field "a/, reader.text);
  }
});

test("the lenient policy allows only an optional new property", () => {
  const old = json(open({ a: text }));
  assert.equal(reasons(json(open({ a: text, b: text })), old, true), "");
  assert.match(reasons(json(open({ b: text }, { required: ["b"] })), old, true), /"b".*requires/);
  assert.match(reasons(json(open({ a: number })), old, true), /"a": string cannot/);
});
