/** The checks of planted bugs that need no simulation. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionError, ProglogError } from "../../src/base/index.ts";
import { violationOf } from "../outcome.ts";
import { FOUND_BY } from "./found-by.ts";
import { MISTAKES, sourceWith } from "./index.ts";
import { brokenRule } from "./rule.ts";

test("every substitution applies and compiles", async () => {
  await Promise.all(MISTAKES.map(sourceWith));
});

test("every bug has a finder and a unique name", () => {
  assert.deepEqual(Object.keys(FOUND_BY).sort(), MISTAKES.map(({ name }) => name).sort());
});

test("a substitution that does not apply exactly once or does not compile is rejected", async () => {
  const substitute = (find: string, replace: string): Promise<string> =>
    sourceWith({ name: "x", file: "src/base/assert.ts", find, replace, why: "" });
  await assert.rejects(substitute("nowhere to be found", ""), /occurs 0 times/);
  await assert.rejects(substitute("condition", ""), /occurs [2-9] times in src.base.assert/);
  await assert.rejects(substitute("!condition", "condition."), /\(x\).*Expected identifier/);
  await assert.rejects(substitute("!condition", "!renamed"), /`renamed` is not declared/);
  await assert.rejects(substitute(", message: string", ""), /`message` is not declared/);
});

test("only the first violation counts, and an assertion is identified by its message", () => {
  const stalled = { rule: "I11", message: "the members do not agree" };
  const asserted = violationOf(new AssertionError("entry 17 is committed"));
  assert.equal(brokenRule([]), undefined);
  assert.equal(brokenRule([stalled, asserted]), "I11");
  assert.equal(brokenRule([asserted, stalled]), "AssertionError: entry N is committed");
  assert.equal(brokenRule([violationOf(new Error("r1 is not running"))]), undefined);
});

test("a JavaScript error breaks no rule, even if it is wrapped or a checker reports it", () => {
  for (const error of [new ReferenceError("x"), new TypeError("x"), new SyntaxError("x")]) {
    assert.equal(brokenRule([violationOf(error)]), undefined);
    const message = `the log does not open: ${String(error)}`;
    assert.equal(brokenRule([{ rule: "I7", message }]), undefined);
  }
  const wrapped = ProglogError.from(new TypeError("log.sync is not a function"));
  assert.equal(brokenRule([violationOf(wrapped)]), undefined);
});
