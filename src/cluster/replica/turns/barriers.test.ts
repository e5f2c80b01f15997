import assert from "node:assert/strict";
import { test } from "node:test";
import { largestMapAfter } from "../../../../test/support/largest-map.ts";
import { Barriers } from "./barriers.ts";

test("a key takes no memory after its last item has left", () => {
  const entered: number[] = [];
  const barriers = new Barriers<number>((item) => entered.push(item));
  const entries = largestMapAfter(() => {
    for (const item of [1, 2]) barriers.add(item, { key: "a", isBarrier: item === 2 });
    assert.deepEqual(entered, [1]);
    for (let count = 0; count < 2; count++) barriers.left("a");
  });
  assert.deepEqual([entered, entries], [[1, 2], 0]);
});
