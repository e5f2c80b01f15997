import assert from "node:assert/strict";
import { test } from "node:test";
import { Quota } from "./quota.ts";
import { Turns } from "./turns.ts";

/** The subject of an item is its first letter. */
function turnsOf(items: string): Turns<string> {
  const turns = new Turns<string>();
  for (const item of items.split(" ")) turns.push(item.charAt(0), item);
  return turns;
}

function drain(turns: Turns<string>, costOf: (item: string) => number = () => 1): string {
  const items: string[] = [];
  for (let item = turns.peek(); item !== undefined; item = turns.peek()) {
    assert.equal(turns.shift(costOf(item)), item);
    items.push(item);
  }
  assert.deepEqual([turns.length, turns.subjectCount], [0, 0]);
  return items.join(" ");
}

test("subjects are served round robin, and the items of each keep their order", () => {
  const turns = turnsOf("a1 a2 a3 a4 b1 c1 c2");
  turns.unshift("c", "c0");
  assert.deepEqual([...turns.firsts()], ["a1", "b1", "c0"]);
  assert.equal(drain(turns), "a1 b1 c0 a2 c1 a3 c2 a4");
});

test("cheap items share a quantum, and an expensive one is paid for in later rounds", () => {
  const turns = turnsOf("a1 a2 b1 b2 b3 b4 b5 b6 b7 b8");
  const costOf = (item: string): number => (item.startsWith("a") ? 3 : 0.5);
  assert.equal(drain(turns, costOf), "a1 b1 b2 b3 b4 b5 b6 a2 b7 b8");
});

test("work without competition is not held against a subject", () => {
  const turns = turnsOf("a1 a2 a3");
  turns.shift(100);
  for (const item of ["b1", "b2"]) turns.push("b", item);
  assert.equal(drain(turns), "a2 b1 a3 b2");
});

test("a subject leaves room for the next one, in a quota and in a queue", () => {
  const [quota, turns] = [new Quota(1_000), new Turns<number>()];
  const filled = ["ann", "bob", ""].map((subject) => {
    while (quota.admits(subject, 1)) quota.add(subject, 1);
    while (turns.hasRoomFor(subject, 1_000)) turns.push(subject, 0);
    assert.equal(turns.lengthOf(subject), quota.of(subject));
    return quota.of(subject);
  });
  assert.deepEqual(filled, [750, 187, 63]);
});
