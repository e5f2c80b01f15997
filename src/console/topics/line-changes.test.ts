import assert from "node:assert/strict";
import { test } from "node:test";
import { lineChanges } from "./line-changes.ts";

const SIGNS = { same: "", removed: "-", added: "+" };
const changes = (before: string, after: string): string =>
  lineChanges(before.split(""), after.split(""))
    .map(({ kind, text }) => SIGNS[kind] + text)
    .join("");

test("only the lines that differ are marked", () => {
  assert.equal(changes("abcde", "axcdye"), "a-b+xcd+ye");
  assert.equal(changes("aa", "aaa"), "aa+a");
  assert.equal(changes("abc", "cab"), "+cab-c");
  assert.equal(changes("ab", ""), "-a-b");
});

test("texts that are too large to compare keep all their lines", () => {
  const before = "abc".repeat(2_000);
  const after = "cba".repeat(2_000);
  assert.equal(changes(before, after).replace(/\+.|-/g, ""), before);
  assert.equal(changes(before, after).replace(/-.|\+/g, ""), after);
});
