import assert from "node:assert/strict";
import { describe, test } from "node:test";

import fc from "fast-check";

import { evaluateExpression, matchesExpression } from "./expression.ts";
import * as limits from "./limits.ts";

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
    fc.assert(check, { numRuns: 5_000, seed: 1 });
  });
});

describe("the work for an expression is limited", () => {
  /** Each character visits every step and the end once, and tests each part of a class once. */
  const workMax = (text: string): number =>
    limits.gossipExpressionStepsMax +
    (text.length + 1) * (limits.gossipExpressionStepsMax + 1 + limits.gossipExpressionCharsMax);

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
    test(`/${expression.slice(0, 30)}/ has too many steps`, () => {
      assert.equal(matchesExpression(expression, "a"), undefined);
    });
  }

  test("repeating an empty expression has no cost, at any depth", () => {
    assert.equal(evaluateExpression(`${"(".repeat(20)}${"){999}".repeat(20)}`, "a")?.work, 1);
    assert.equal(evaluateExpression(`${"(".repeat(20)}a{0}${"){999}".repeat(20)}`, "a")?.work, 1);
  });

  test("a class with many members is tested once per character", () => {
    const members = "bcdefghijklmnopqrstuvwxyz0123456789".repeat(6);
    const text = "a".repeat(512);
    const evaluation = evaluateExpression(`[${members}a]{600}`, text);
    assert.ok(evaluation !== undefined && evaluation.work <= workMax(text), `${evaluation?.work}`);
  });

  test("the work is limited for random expressions and texts", () => {
    const counts = ["", "*", "+", "?", "{2}", "{40}", "{0,90}", "{700}", "{1,}", "{0}"];
    const text = fc.string({ unit: fc.constantFrom("a", "b"), minLength: 20, maxLength: 60 });
    let evaluated = 0;
    const check = fc.property(nested(counts), text, (expression, value) => {
      const evaluation = evaluateExpression(expression, value);
      if (evaluation === undefined) return;
      evaluated += 1;
      assert.ok(evaluation.work <= workMax(value), `${evaluation.work} for ${value.length}`);
    });
    fc.assert(check, { numRuns: 2_000, seed: 2 });
    assert.ok(evaluated > 500, `${evaluated} expressions were within the limits`);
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
