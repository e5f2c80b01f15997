/** The planted bugs of the chaos test match the current source. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MISTAKES, sourceWith } from "../../sim/bugs/index.ts";
import { BUGS } from "./planted.ts";

test("every substitution that only the chaos test uses applies and compiles", async () => {
  const own = BUGS.filter((bug) => !MISTAKES.includes(bug));
  await Promise.all(own.map(sourceWith));
  const names = new Set(own.map(({ name }) => name));
  for (const name of [
    "answer-before-commit",
    "stale-linearizable-read",
    "producers-lost-on-install",
  ]) {
    assert.ok(names.has(name), name);
  }
});
