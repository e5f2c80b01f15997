import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { describe, test } from "node:test";

import fc from "fast-check";

import type * as Re2 from "re2js";

import * as limits from "../limits.ts";
import { compileExpression } from "./expression.ts";

const require = createRequire(import.meta.url);
const { RE2JS } = require("re2js") as typeof Re2;

const matchesExpression = (expression: string, text: string): boolean | undefined =>
  compileExpression(expression)?.(text);

// This needs a process of its own: test files share one, and an earlier file can load the library.
test("the library is not loaded before the first expression", () => {
  const program = `
    import { createRequire } from "node:module";
    import { compileExpression } from ${JSON.stringify(new URL("expression.ts", import.meta.url))};
    const require = createRequire(${JSON.stringify(import.meta.url)});
    const isLoaded = () => require.resolve("re2js") in require.cache;
    const before = isLoaded();
    compileExpression("a");
    console.log(JSON.stringify([before, isLoaded()]));
  `;
  const args = ["--import", "tsx", "--input-type=module", "--eval", program];
  const output = execFileSync(process.execPath, args, { encoding: "utf8" });
  assert.deepEqual(JSON.parse(output), [false, true]);
});

describe("expressions of query filters", () => {
  const cases: readonly [expression: string, text: string, matches: boolean | undefined][] = [
    ["", "anything", true],
    ["web", "my-web-1", true],
    ["^web$", "my-web-1", false],
    ["^(web|db)-\\d+$", "db-42", true],
    ["^(web|db)-\\d+$", "db-", false],
    ["^[a-c]{2,3}$", "abca", false],
    ["^[a-c]{2,3}$", "abc", true],
    ["^a{2}$", "aa", true],
    ["^[^0-9]+$", "ab1", false],
    ["^[-a]+$", "a-a", true],
    ["^(?:ab)*c?$", "ababc", true],
    ["a.c", "a\nc", false],
    ["\\.", "ab", false],
    ["^\\S+$", "a b", false],
    ["^é$", "é", true],
    ["^\\é$", "é", true],
    ["^[\\.-9]$", "5", false],
    ["^a{02}$", "aa", true],
    ["^a{0,1010}$", "aa", true],
    ["\\pL", "a", undefined],
    ["[[:alpha:]]", "a", undefined],
    ["(a", "a", undefined],
    ["a)", "a", undefined],
    ["a**", "a", undefined],
    ["*", "a", undefined],
    ["[a", "a", undefined],
    ["(?i)a", "A", undefined],
    ["\\1", "a", undefined],
    ["a{9999}", "a", undefined],
    ["a{3,1}", "a", undefined],
    ["(".repeat(100), "a", undefined],
    ["a".repeat(300), "a", undefined],
  ];
  for (const [expression, text, matches] of cases) {
    test(`/${expression.slice(0, 30)}/ in ${JSON.stringify(text)}`, () => {
      assert.equal(matchesExpression(expression, text), matches);
    });
  }

  test("expressions that would hang a backtracking matcher are evaluated quickly", () => {
    assert.equal(matchesExpression("^(a+)+$", "a".repeat(512) + "b"), false);
    assert.equal(matchesExpression("^(a|a)*(a|a)*(a|a)*$", "a".repeat(512) + "b"), false);
    assert.equal(matchesExpression("(x*)*y", "x".repeat(512)), false);
  });

  test("supported expressions match exactly like JavaScript's RegExp", () => {
    const text = fc.string({ unit: fc.constantFrom("a", "b", "c"), maxLength: 6 });
    const check = fc.property(
      nested(["", "*", "+", "?", "{1,2}", "{0}"]),
      text,
      (pattern, value) => {
        // RegExp backtracks, and would need seconds for longer expressions.
        fc.pre(pattern.length <= 40);
        assert.equal(matchesExpression(pattern, value), new RegExp(pattern).test(value));
      },
    );
    fc.assert(check, { numRuns: 5_000 });
  });
});

describe("the work for an expression is limited", () => {
  const copies = (count: number, expression: string): string =>
    Array(count).fill(expression).join("|");
  const tooLong: readonly string[] = [
    copies(28, "a{681}"),
    copies(3, "a{0,680}"),
    `(${copies(3, "a{900}")})`,
    `(${copies(2, "(a{500}|b)")}){3}`,
    "((a{50}){50}){50}",
    `a{${"9".repeat(200)}}`,
  ];
  for (const expression of tooLong) {
    test(`/${expression.slice(0, 30)}/ has too many steps, and is not compiled`, (t) => {
      const compile = t.mock.method(RE2JS, "compile");
      assert.equal(matchesExpression(expression, "a"), undefined);
      assert.equal(compile.mock.callCount(), 0);
    });
  }

  test("repeating an empty expression has no cost, at any depth", () => {
    assert.equal(matchesExpression(`${"(".repeat(20)}${"){999}".repeat(20)}`, "a"), true);
    assert.equal(matchesExpression(`${"(".repeat(20)}a{0}${"){999}".repeat(20)}`, "a"), true);
  });

  test("the program is limited for random expressions", (t) => {
    const compile = t.mock.method(RE2JS, "compile");
    const counts = ["", "*", "+", "?", "{2}", "{40}", "{0,90}", "{700}", "{1,}", "{0}"];
    const expressions = fc.sample(nested(counts), { numRuns: 2_000 });
    const accepted = expressions.filter((each) => compileExpression(each) !== undefined);
    assert.ok(accepted.length > 500, `${accepted.length} expressions were within the limits`);
    for (const { result, arguments: given } of compile.mock.calls) {
      // Each program also has an instruction to fail, and one to match.
      const size = (result?.programSize() ?? 0) - 2;
      assert.ok(size <= limits.gossipExpressionStepsMax, `${size} for ${given[0]}`);
    }
  });
});

/** Nested expressions with groups, alternatives and empty parts, repeated by one of `counts`. */
function nested(counts: readonly string[]): fc.Arbitrary<string> {
  const atom = fc.constantFrom("a", "b", ".", "[ab]", "[^a]", "\\w", "()", "(^)", "($)");
  return fc.letrec<{ expression: string; piece: string }>((tie) => ({
    expression: fc
      .array(fc.array(tie("piece"), { maxLength: 3 }), { minLength: 1, maxLength: 3 })
      .map((alternatives) => alternatives.map((pieces) => pieces.join("")).join("|")),
    piece: fc
      .tuple(
        fc.oneof(
          { maxDepth: 3 },
          atom,
          tie("expression").map((inner) => `(${inner})`),
        ),
        fc.constantFrom(...counts),
      )
      .map((parts) => parts.join("")),
  })).expression;
}
