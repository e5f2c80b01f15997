import assert from "node:assert/strict";
import { test } from "node:test";
import { Pairs } from "../format.ts";
import { jobs, readerOf, reasons, schemaOf } from "../testing/direct.ts";
import { jsonCheckOf } from "./own-check.ts";
import { parseJsonSchema } from "./schema.ts";
import { checkOf } from "./validate.ts";

const json = (source: unknown) => schemaOf("JSON", source);
const open = (properties: object, more = {}) => ({ type: "object", properties, ...more });
const closed = (properties: object, more = {}) =>
  open(properties, { additionalProperties: false, ...more });
const text = { type: "string" };
const integer = { type: "integer" };
const number = { type: "number" };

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
  ] as const) {
    assert.throws(() => jobs.parse(json(source)), reason);
  }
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
  ] as const) {
    assert.match(reader.problem(value), problem);
  }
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
    const reader = json(open({ a: wide }));
    const writer = json(open({ a: narrow }));
    assert.equal(reasons(reader, writer), "", reader.text);
    assert.match(reasons(writer, reader), /^field "a/, reader.text);
  }
});

test("the lenient policy allows an optional new property", () => {
  const old = json(open({ a: text }));
  assert.equal(reasons(json(open({ a: text, b: text })), old, "all"), "");
  assert.match(reasons(json(open({ b: text }, { required: ["b"] })), old, "all"), /"b".*requires/);
  assert.match(reasons(json(open({ a: number })), old, "all"), /"a": string cannot/);
});

const fits = (source: object, value: unknown): boolean =>
  readerOf(json(source)).problem(JSON.stringify(value)) === "";
const { raw } = String;

test("patterns of other languages are read as these read them", () => {
  for (const [pattern, valid, invalid] of [
    [raw`^[\p{L}\' ]+$`, "Zoë d'Arc", "p{L}"],
    [raw`^[\w-.]+\p{N}$`, "a-b.٣", "a,b3"],
    [raw`^[.-\w]+\_\pL$`, "-_é", "/_é"],
    [raw`\Aab\z`, "ab", "Aabz"],
    [raw`\A\\A\Z`, raw`\A`, "A\\AZ"],
    ["^[[:alpha:]_][^[:space:]]$", "a1", "a ]"],
    ["^[]a]+$", "]a", "b"],
    [raw`^[^]\-$`, "\n-", "-"],
    [raw`^\Q.*\E+$`, ".**", "QE"],
    [raw`^\x{1F600}\U0001F600\e\012$`, "😀😀\x1b\n", "😀"],
    [raw`^\p{Greek}\p{IsLatin}\P{Alnum}[\p{Punct}]$`, "αé !", "αéa!"],
    ["^a{,2}}{b}$", "aa}{b}", "a{,2}}{b}"],
    [raw`^.\#[😀-😎]$`, "😀#😁", "ab#😁"],
    [raw`^\_[\ud800-\udbff][\udc00-\udfff]$`, "_😀", "_a"],
    [raw`^\[[^[\]]*]\T(a)\1$`, "[x]Taa", "[[]Taa"],
  ] as const) {
    assert.deepEqual(
      [fits({ pattern }, valid), fits({ pattern }, invalid)],
      [true, false],
      pattern,
    );
    const names = { patternProperties: { [pattern]: true }, additionalProperties: false };
    assert.deepEqual([fits(names, { [valid]: 1 }), fits(names, { [invalid]: 1 })], [true, false]);
    assert.equal(jobs.parse(json({ pattern })).ambiguity, undefined);
  }
});

test("a pattern without a translation is reported as ambiguous, and can still be used", () => {
  for (const pattern of [
    raw`\h`,
    raw`\Ga\R`,
    raw`\p{InGreek}`,
    "[a-z&&[^b]]",
    raw`[\z]`,
    raw`\2`,
  ]) {
    for (const source of [{ items: { pattern } }, { patternProperties: { [pattern]: {} } }]) {
      assert.match(jobs.parse(json(source)).ambiguity ?? "", /is ambiguous/, pattern);
    }
  }
  assert.ok(fits({ pattern: raw`\h` }, "h"));
  assert.match(readerOf(json({ pattern: raw`\h` })).problem('" "'), /is ambiguous \(\\h\)/);
});

test("a schema with several patterns keeps those that its reader has", () => {
  const all = (...patterns: string[]) => json({ allOf: patterns.map((pattern) => ({ pattern })) });
  assert.equal(reasons(all("b", "c"), all("a", "b", "c")), "");
  assert.match(reasons(all("b", "d"), all("a", "b", "c")), /"pattern"/);
});

const KINDS = Array.from({ length: 10 }, (_, at) => `kind${at}`);
const children = { content: { type: "array", items: { $ref: "#" } } };

/** How often the check reads the innermost of 30 nested nodes, which have their children first. */
function readsOfLeaf(source: object, node: (content: unknown[]) => object): number {
  let reads = 0;
  const content = new Proxy([], {
    get(target, key) {
      assert.ok(++reads < 1_000, "the time grows with the depth");
      return Reflect.get(target, key) as unknown;
    },
  });
  let value = node(content);
  for (let level = 1; level < 30; level++) value = node([value]);
  assert.equal(checkOf(parseJsonSchema(json(source)).root)(value), undefined);
  return reads;
}

test("constants select the one branch of a union that is checked", () => {
  const node = (content: unknown[]) => ({ content, type: "kind9", version: 2 });
  const once = readsOfLeaf(open(children), node);
  const typed = (kind: string) => open({ ...children, type: { const: kind } });
  const $defs = Object.fromEntries(KINDS.map((kind) => [kind, typed(kind)]));
  for (const source of [
    { oneOf: KINDS.map(typed) },
    { anyOf: KINDS.map((kind) => ({ $ref: `#/$defs/${kind}` })), $defs },
    { oneOf: KINDS.map((kind) => ({ allOf: [open(children), open({ type: { enum: [kind] } })] })) },
    { oneOf: [KINDS.slice(0, 5), KINDS.slice(5)].map((some) => ({ anyOf: some.map(typed) })) },
    {
      oneOf: KINDS.flatMap((kind) =>
        [1, 2].map((each) =>
          open({ ...children, type: { const: kind }, version: { const: each } }),
        ),
      ),
    },
  ]) {
    assert.equal(readsOfLeaf(source, node), once, JSON.stringify(source));
  }
});

test("a union without constants checks a value once for each branch, at any depth", () => {
  const oneOf = KINDS.map((kind) => open({ ...children, meta: open({ kind: { const: kind } }) }));
  const node = (content: unknown[]) => ({ content, meta: { kind: "kind9" } });
  const once = readsOfLeaf(open(children), node);
  assert.equal(readsOfLeaf({ oneOf }, node), KINDS.length * once);
  assert.equal(readsOfLeaf({ oneOf, unevaluatedProperties: false }, node), KINDS.length * once);
  const wrong = node([node([{ content: [], meta: { kind: 1 } }])]);
  assert.match(
    readerOf(json({ oneOf })).problem(JSON.stringify(wrong)),
    /^content\[0]\.content\[0]\.meta\.kind: /,
  );
});

test("a union gives the verdict of all its branches, and the field of the selected one", () => {
  const oneOf = [
    open({ type: { const: "a" }, n: text }),
    open({ type: { enum: ["b", 1, { c: 1 }] }, n: integer }),
    open({}, { required: ["other"] }),
    { type: "null" },
  ];
  const reader = readerOf(json({ oneOf }));
  for (const [value, problem] of [
    ['{"n":1,"type":1.0}', /^$/],
    ['{"n":1,"type":{"c":1}}', /^$/],
    ['{"n":1}', /^$/],
    ['{"type":"z","other":1}', /^$/],
    ["null", /^$/],
    ["{}", /more than one schema/],
    ['{"type":"a","other":1}', /more than one schema/],
    ['{"type":"b","n":""}', /^n: must be integer/],
    ["1", /^: does not match any schema/],
  ] as const) {
    assert.match(reader.problem(value), problem, value);
  }
  assert.match(readerOf(json({ oneOf: oneOf.slice(0, 2) })).problem('{"type":"z"}'), /^type: /);
});

test("the comparison of unions takes a step for each branch, not for each pair", (t) => {
  const steps = t.mock.method(Pairs.prototype, "once");
  const kinds = Array.from({ length: 101 }, (_, at) => `kind${at}`);
  const tagged = (kind: string) => open({ ...children, type: { const: kind } });
  const wrapped = (kind: string) => open({ [kind]: text }, { required: [kind] });
  const union = (branches: object[]) => json({ oneOf: branches });
  for (const [reader, writer] of [
    [kinds.toReversed().map(tagged), kinds.slice(1).map(tagged)],
    [kinds.map(wrapped), kinds.slice(1).map(wrapped)],
  ] as const) {
    steps.mock.resetCalls();
    assert.equal(reasons(union(reader), union(writer)), "");
    assert.ok(steps.mock.callCount() < 50 * kinds.length, `${steps.mock.callCount()} steps`);
  }
  const few = union(kinds.slice(0, 2).map(tagged));
  const more = union(kinds.slice(0, 3).map(tagged));
  assert.equal(reasons(few, more), 'field "type": the reader schema does not accept "kind2"');
  const nullable = open({ type: { ...text, enum: [null, "kind0"] }, ...children });
  assert.equal(reasons(few, union([nullable])), "", "null is not a constant that is written");
});

test("a client's check sees the changes of an object that it has checked before", () => {
  const branches = ["a", "b"].map((name) => open({ [name]: text }, { required: [name] }));
  const check = jsonCheckOf(JSON.stringify({ anyOf: branches }));
  const value: { a?: unknown } = {};
  for (const a of ["valid", 1, "valid again"]) {
    value.a = a;
    assert.equal(check?.(value) === undefined, typeof a === "string");
  }
});
