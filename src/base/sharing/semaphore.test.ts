import assert from "node:assert/strict";
import { test } from "node:test";
import { Semaphore } from "./semaphore.ts";

test("the number of running tasks is limited, the order is kept, and a failed task releases its slot", async () => {
  const semaphore = new Semaphore(16);
  const begun: number[] = [];
  let active = 0;
  let most = 0;
  const outcomes = await Promise.allSettled(
    Array.from({ length: 500 }, (_, index) =>
      semaphore.run(async () => {
        begun.push(index);
        most = Math.max(most, ++active);
        await new Promise(setImmediate);
        active -= 1;
        if (index % 3 === 0) throw new Error("the task failed");
      }),
    ),
  );
  assert.equal(most, 16);
  assert.deepEqual(
    begun,
    outcomes.map((_, index) => index),
  );
  assert.equal(outcomes.filter(({ status }) => status === "fulfilled").length, 333);
});

test("a subject alone gets at least three quarters of the slots, also of few", () => {
  const held = [1, 2, 3, 4, 5, 8].map((slots) => {
    const semaphore = new Semaphore(slots);
    const waits = Array.from({ length: slots }, () => semaphore.acquire("a"));
    return waits.filter((wait) => wait === undefined).length;
  });
  assert.deepEqual(held, [1, 2, 3, 3, 4, 6]);
});

test("a subject leaves slots to others, and is then served round robin with them", async () => {
  const semaphore = new Semaphore(4);
  const begun: string[] = [];
  const ask = (subject: string, count: number, slots = 1): void => {
    for (let at = 0; at < count; at++) {
      void Promise.resolve(semaphore.acquire(subject, slots)).then(() => begun.push(subject));
    }
  };
  const after = async (...released: string[]): Promise<string> => {
    for (const subject of released) semaphore.release(subject);
    await new Promise(setImmediate);
    return begun.splice(0).join("");
  };
  ask("a", 20);
  ask("b", 3);
  assert.equal(await after(), "aaab");
  assert.equal(await after("a", "a", "a"), "bab");
  // A large task is not passed, and may exceed the share if its subject has no other.
  ask("c", 1, 4);
  assert.equal(await after("b"), "a");
  assert.equal(await after("a", "a", "b", "b"), "c");
});
