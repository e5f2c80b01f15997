import assert from "node:assert/strict";
import { test } from "node:test";
import { NameOrder } from "./name-order.ts";

test("a removed topic is gone whether or not it was sorted already, and the result is then reused", () => {
  const sorted = { name: "b" };
  const unsorted = { name: "c" };
  const order = new NameOrder([sorted, { name: "d" }]);
  assert.equal(order.sorted.length, 2);
  for (const topic of [unsorted, { name: "a" }]) order.add(topic);
  for (const topic of [sorted, unsorted]) order.remove(topic);
  const result = order.sorted;
  assert.deepEqual(result, [{ name: "a" }, { name: "d" }]);
  assert.equal(order.sorted, result);
});
