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

test("client ids share their principal's turns, and connections those of their id", () => {
  const queue = new RoundRobinQueue<string>();
  // The second pass reuses the queues of the first.
  for (let pass = 0; pass < 2; pass++) {
    for (const item of "ax1a ax1b ax1c ax2a ay1a ay1b bx1a bx1b".split(" ")) {
      const [subject = "", clientId, connection] = item;
      queue.push({ subject, clientId, connection }, item);
    }
    assert.deepEqual([...queue.firsts()], ["ax1a", "ax2a", "ay1a", "bx1a"]);
    assert.equal([...queue].length, 8);
    assert.equal(queue.lastOf({ subject: "a", clientId: "x", connection: "1" }), "ax1c");
    assert.equal(queue.lastOf({ subject: "b", clientId: "y", connection: "1" }), undefined);
    assert.equal(drain(queue), "ax1a bx1a ay1a bx1b ax2a ay1b ax1b ax1c");
  }
});
