import assert from "node:assert/strict";
import { test } from "node:test";
import { SharedMap } from "./shared-map.ts";

function fill(map: SharedMap<number>, owner: string, count: number): void {
  for (let at = 0; at < count; at++) map.set(`${owner}${at}`, owner, at);
}

test("one subject keeps its most recently set entries", () => {
  const map = new SharedMap<number>(8, () => undefined);
  fill(map, "a", 10);
  map.set("a0", "a", 0);
  map.set("new", "a", 1);
  assert.equal(map.size, 8);
  assert.deepEqual(
    ["a0", "a3", "a4"].map((key) => map.get(key)),
    [0, undefined, 4],
  );
});

test("the subject with the most entries loses its own, although others are older", () => {
  const map = new SharedMap<number>(8, () => undefined);
  fill(map, "a", 2);
  fill(map, "b", 3);
  fill(map, "c", 100);
  assert.deepEqual([map.get("a0"), map.get("b0"), map.get("c99")], [0, 0, 99]);
  assert.ok(map.size <= 10);
});

test("with more subjects than entries, the oldest entries go", () => {
  const losers: string[] = [];
  const map = new SharedMap<number>(4, (owner) => losers.push(owner));
  for (const owner of "abcdef") fill(map, owner, 1);
  assert.deepEqual([map.size, map.get("b0"), map.get("c0")], [4, undefined, 0]);
  assert.deepEqual(losers, ["a", "b"]);
});
