import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seededRandom } from "#base";
import { RowHeap } from "./row-heap.ts";
import { NO_ROW, OFFSET, Rows, TIME_MS } from "./rows.ts";

test("rows that move between heaps come out by time, and then by offset", () => {
  const random = seededRandom(1);
  const rows = new Rows();
  const all = Array.from({ length: 100 }, () => rows.allocate("retrying"));
  const heaps = [0, 1].map(() => ({ heap: new RowHeap(rows), members: new Set<number>() }));
  const rankOf = (row: number): number => 1_000 * rows.get(row, TIME_MS) + rows.get(row, OFFSET);
  for (const row of all) rows.set(row, OFFSET, all.length - row);
  for (let step = 0; step < 3_000; step++) {
    const first = heaps[0]?.heap.first ?? NO_ROW;
    const row = step % 3 === 0 && first !== NO_ROW ? first : below(random, all.length);
    for (const { heap, members } of heaps) assert.equal(heap.delete(row), members.delete(row));
    rows.set(row, TIME_MS, below(random, 20));
    const target = heaps[below(random, 3)];
    target?.heap.push(row);
    target?.members.add(row);
    for (const { heap, members } of heaps) {
      const [earliest = NO_ROW] = [...members].sort((one, other) => rankOf(one) - rankOf(other));
      const atMs = earliest === NO_ROW ? Infinity : rows.get(earliest, TIME_MS);
      assert.deepEqual([heap.size, heap.first, heap.firstAtMs], [members.size, earliest, atMs]);
    }
  }
});
