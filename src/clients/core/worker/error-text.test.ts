import assert from "node:assert/strict";
import { test } from "node:test";
import { limits } from "#base";
import { describeError, describeOrigin } from "./error-text.ts";

const coded = (message: string, code: unknown): Error =>
  Object.assign(new Error(message), { code });

test("a description has causes, parts and codes, each once", () => {
  const parts = new AggregateError([coded("connect EPIPE", "EPIPE"), coded("duplicate", 23505)]);
  const cycle = new Error("a");
  cycle.cause = new Error("b", { cause: cycle });
  const unreadable = Object.defineProperty(new Error("a"), "cause", { get: () => assert.fail() });
  for (const [thrown, expected] of [
    [
      new TypeError("failed", { cause: parts }),
      "TypeError: failed; cause: AggregateError; cause: Error: connect EPIPE; cause: Error [23505]: duplicate",
    ],
    [new Error("a", { cause: { status: 503 } }), 'Error: a; cause: {"status":503}'],
    [new Error("a: b", { cause: new Error("b") }), "Error: a: b"],
    [new Error("a: b", { cause: coded("b", "E2") }), "Error: a: b; cause: Error [E2]: b"],
    [cycle, "Error: a; cause: Error: b"],
    [unreadable, "Error: a; cause: a value that cannot be converted to text"],
    [{ toJSON: () => undefined }, "undefined"],
  ]) {
    assert.equal(describeError(thrown), expected);
  }
});

test("long messages and many parts stay within the limit, and hide no cause", () => {
  const parts = Array.from({ length: 1_000 }, (_, n) => `${n}${"😀".repeat(500)}`);
  const text = describeError(new AggregateError(parts, "ü".repeat(5_000), { cause: "the reason" }));
  assert.match(text, /ü; cause: the reason; cause: 0😀/);
  assert.ok(Buffer.byteLength(text) <= limits.laneErrorBytesMax);
});

test("a message gets the room that short causes leave", () => {
  const message = "m".repeat(600);
  const text = describeError(new AggregateError(["a", "b"], message));
  assert.equal(text, `AggregateError: ${message}; cause: a; cause: b`);
});

test("a cause is kept if the message that quotes it is cut", () => {
  const cause = new Error("disk full");
  const text = describeError(new Error(`${"ü".repeat(500)}: disk full`, { cause }));
  assert.match(text, /ü; cause: Error: disk full$/);
});

test("the origin has the program's frames, or else those of its libraries", () => {
  const originOf = (...frames: string[]): string =>
    describeOrigin({ stack: ["Error", ...frames].join("\n    at ") }, 2);
  assert.equal(originOf("node_modules/a.js", "b.js", "c.js", "d.js"), " (at b.js, at c.js)");
  assert.equal(originOf("node_modules/a.js", "handlerOf_1 (w.js)"), " (at node_modules/a.js)");
  assert.equal(describeOrigin(null, 2), "");
});

test("a cause that is a plain object shows no fields that may hold credentials", () => {
  const cause = { status: 401, headers: { authorization: "secret" } };
  const text = describeError(new Error("refused", { cause }));
  assert.equal(text, 'Error: refused; cause: {"status":401}');
});
