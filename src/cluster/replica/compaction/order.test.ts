import assert from "node:assert/strict";
import { test } from "node:test";
import { inOrder, overtaking, type QueuedRound } from "./order.ts";

const round = (costBytes: number, overdueMs = 0): QueuedRound => ({ costBytes, overdueMs });

test("no age puts a round before a much cheaper one", () => {
  const overdue = round(100, 1e12);
  assert.deepEqual(inOrder([round(20), overdue, round(1)]), [round(1), overdue, round(20)]);
});

test("the rounds that overtake another one cost less than it in total", () => {
  const rounds = [round(5), round(11, 1e12), round(3), round(4)];
  assert.deepEqual(overtaking(rounds, round(10)), [round(3), round(4)]);
});
