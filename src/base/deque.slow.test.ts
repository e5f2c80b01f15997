import assert from "node:assert/strict";
import { test } from "node:test";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Deque } from "./deque.ts";
import { below, seededRandom } from "./random.ts";

test("behaves like an array, at many lengths", () => {
  const random = seededRandom(1);
  const deque = new Deque<number>();
  const model: number[] = [];
  for (let step = 0; step < 20_000; step++) {
    // Grows in the first half and shrinks in the second, so that the front moves far.
    if (below(random, 10) < (step < 10_000 ? 7 : 3)) {
      const end = below(random, 8) === 0 ? "unshift" : "push";
      deque[end](step);
      model[end](step);
    } else if (below(random, 4) === 0) {
      assert.equal(deque.pop(), model.pop());
    } else {
      assert.equal(deque.shift(), model.shift());
    }
    assert.equal(deque.length, model.length);
    assert.equal(deque.peek(), model[0]);
    assert.equal(deque.peekLast(), model.at(-1));
    const position = below(random, 100) - 10;
    assert.equal(deque.at(position), position < 0 ? undefined : model[position]);
    if (step % 1_000 !== 0) continue;
    assert.deepEqual([...deque], model);
    assert.deepEqual(deque.slice(3, 20), model.slice(3, 20));
  }
  assert.deepEqual([...deque], model);
  deque.clear();
  assert.deepEqual([...deque], []);
});

test("removed elements are released", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const deque = new Deque<object>();
  const held = Array.from({ length: 20 }, () => {
    const item = {};
    deque.push(item);
    return new WeakRef(item);
  });
  for (let i = 0; i < 8; i++) deque.shift();
  for (let i = 0; i < 8; i++) deque.pop();
  // A new or dereferenced weak reference stays strong until the end of the turn.
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  const left = held.map((reference) => (reference.deref() === undefined ? "-" : "x")).join("");
  assert.equal(left, "--------xxxx--------");
  assert.equal(deque.length, 4);
});

test("elements that pass through a queue that is never empty are collected early", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (options?: { readonly type: "minor" }) => void;
  const oldBytes = (): number =>
    getHeapSpaceStatistics().find((space) => space.space_name === "old_space")?.space_used_size ??
    assert.fail();
  const deque = new Deque<number[]>();
  const pass = (count: number): void => {
    for (let n = 0; n < count; n++) {
      deque.push(Array.from({ length: 100 }, () => n));
      if (deque.length > 64) deque.shift();
      if (n % 500 === 0) collect({ type: "minor" });
    }
  };
  pass(5_000);
  collect();
  const before = oldBytes();
  pass(60_000);
  // These are 50 MB, of which an array with a moving front would keep 4.
  assert.ok(oldBytes() - before < 1_000_000, `${oldBytes() - before} bytes`);
});
