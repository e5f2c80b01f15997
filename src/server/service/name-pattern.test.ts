import assert from "node:assert/strict";
import { test } from "node:test";
import { compileNamePattern } from "./name-pattern.ts";

async function matching(text: string, ...names: string[]): Promise<string[]> {
  return (await compileNamePattern(text)).filter(names, (name) => name);
}

test("a pattern matches whole names", async () => {
  assert.deepEqual(await matching("a|b\\d{2}", "a", "ab", "b12", "b123"), ["a", "b12"]);
});

test("a pattern that makes RegExp backtrack ends", async () => {
  assert.deepEqual(await matching("(a+)+b", "a".repeat(249)), []);
});

test("other work runs while many names are matched", async () => {
  const pattern = await compileNamePattern("a{100}");
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  await pattern.filter(Array.from({ length: 100 }), () => "a".repeat(100));
  assert.ok(hasRun);
});

test("malformed and large patterns are refused", async () => {
  for (const text of ["(", "(?=a)", "(a)\\1"]) {
    await assert.rejects(matching(text), { code: "INVALID_ARGUMENT", message: /not a valid RE2/ });
  }
  const large = ["a".repeat(5_000), "a{999}b{999}".repeat(3), `(${"ab".repeat(99)}){999}`];
  for (const text of [...large, "\\pL".repeat(9)]) {
    await assert.rejects(matching(text), { code: "INVALID_ARGUMENT", message: /too large/ });
  }
});
