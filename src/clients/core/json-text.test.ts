import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { jsonText } from "./json-text.ts";

class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}

class Point {
  readonly x = 1;
  get double(): number {
    return 2 * this.x;
  }
}

test("a value that would lose content is rejected with its path and a fix", () => {
  const losses: readonly (readonly [unknown, RegExp])[] = [
    [new Map([[1, 2]]), /a Map.*Object\.fromEntries/],
    [new Set([1]), /a Set.*Array\.from/],
    [runInNewContext("new Set([1])"), /a Set/],
    [Object.assign(new Set([1]), { name: "a" }), /a Set/],
    [Object.assign(new Error("x"), { code: 7 }), /an Error.*its message/],
    [new DOMException("x"), /an Error/],
    [Promise.resolve(1), /a promise.*await it/],
    [NaN, /NaN.*finite number/],
    [-Infinity, /-Infinity/],
    [Object(NaN), /NaN/],
    [5n, /a bigint.*String\(\)/],
    [() => 1, /a function/],
    [Symbol("a"), /a symbol/],
    [new Date(NaN), /an invalid Date/],
    [/a/, /a RegExp/],
    [Uint8Array.of(1), /a Uint8Array.*base64/],
    [Buffer.from("a"), /a Buffer.*base64/],
    [new ArrayBuffer(1), /an ArrayBuffer/],
    [new URLSearchParams("a=1"), /URLSearchParams/],
    [[1].values(), /Iterator/],
    [new Money(), /without fields of its own.*toJSON/],
    [{ toJSON: () => new Set([1]) }, /a Set/],
  ];
  for (const [value, message] of losses) {
    assert.throws(() => jsonText(value), { code: "INVALID_ARGUMENT", message });
    assert.throws(() => jsonText({ a: 1, items: [0, { b: value }] }), /the field items\[1\]\.b is/);
  }
  assert.throws(() => jsonText(undefined), /type undefined/);
});

test("other values get the text of JSON.stringify", () => {
  for (const value of [
    null,
    { none: undefined, list: [undefined, -0], empty: {} },
    new Date(0),
    new URL("https://a.example"),
    Object.assign(Buffer.from("a"), { toJSON: () => "YQ==" }),
    { type: "Buffer", data: [1] },
    new Point(),
    Object.assign(Object.create(null) as object, { a: 1 }),
    Object.create(null),
    runInNewContext("({ a: [{}], at: new Date(0) })"),
    Object.assign(new Map([[1, 2]]), { toJSON: () => [[1, 2]] }),
    { hidden: new Set([1]), toJSON: (key: string) => key },
    Object("text"),
  ] as unknown[]) {
    assert.equal(jsonText({ value }), JSON.stringify({ value }));
  }
});

test("a cycle is reported, and a deep value is searched to its end", () => {
  const cycle: Record<string, unknown> = {};
  Object.assign(cycle, { left: cycle, right: cycle });
  assert.throws(() => jsonText(cycle), /circular/);
  let deep: unknown = NaN;
  for (let depth = 0; depth < 500; depth++) deep = { a: deep };
  assert.throws(() => jsonText(deep), /is NaN/);
});
