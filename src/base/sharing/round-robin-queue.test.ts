import assert from "node:assert/strict";
import { test } from "node:test";
import { Shares } from "./shares.ts";
import { RoundRobinQueue } from "./round-robin-queue.ts";

/** The subject of an item is its first letter. */
function queueOf(items: string): RoundRobinQueue<string> {
  const queue = new RoundRobinQueue<string>();
  for (const item of items.split(" ")) queue.push(item.charAt(0), item);
  return queue;
}

function drain(queue: RoundRobinQueue<string>, costOf: (item: string) => number = () => 1): string {
  const items: string[] = [];
  for (let item = queue.peek(); item !== undefined; item = queue.peek()) {
    assert.equal(queue.shift(costOf(item)), item);
    items.push(item);
  }
  assert.deepEqual([queue.length, queue.subjectCount], [0, 0]);
  return items.join(" ");
}

test("subjects are served round robin, and the items of each keep their order", () => {
  const queue = queueOf("a1 a2 a3 a4 b1 c1 c2");
  queue.unshift("c", "c0");
  assert.deepEqual([...queue.firsts()], ["a1", "b1", "c0"]);
  assert.equal(drain(queue), "a1 b1 c0 a2 c1 a3 c2 a4");
});

test("cheap items share a quantum, and an expensive one is paid for in later rounds", () => {
  const queue = queueOf("a1 a2 b1 b2 b3 b4 b5 b6 b7 b8");
  const costOf = (item: string): number => (item.startsWith("a") ? 3 : 0.5);
  assert.equal(drain(queue, costOf), "a1 b1 b2 b3 b4 b5 b6 a2 b7 b8");
});

test("work without competition is not held against a subject", () => {
  const queue = queueOf("a1 a2 a3");
  queue.shift(100);
  for (const item of ["b1", "b2"]) queue.push("b", item);
  assert.equal(drain(queue), "a2 b1 a3 b2");
});

test("a subject leaves room for the next one", () => {
  const shares = new Shares(1_000);
  const filled = ["ann", "bob", ""].map((subject) => {
    while (shares.admits(subject, 1)) shares.add(subject, 1);
    return shares.of(subject);
  });
  assert.deepEqual(filled, [750, 187, 63]);
});
