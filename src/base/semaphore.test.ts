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
