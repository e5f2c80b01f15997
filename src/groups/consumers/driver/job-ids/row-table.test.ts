import assert from "node:assert/strict";
import { test } from "node:test";
import { seededRandom } from "#base";
import { decodeRow, encodeRow, newRow } from "./job-row.ts";
import { NONE, RowTable } from "./row-table.ts";
import { keyOf } from "../delays/stored.ts";

test("the table agrees with a Map while it grows and shrinks", () => {
  const random = seededRandom(1);
  const table = new RowTable(2, 7);
  const lists = new Map<number, number>();
  for (const removedPercent of [10, 95, 50]) {
    for (let step = 0; step < 3_000; step++) {
      const id = random.u32() % 600;
      const key = keyOf(`${id}`);
      const slot = table.find(key);
      assert.equal(slot !== NONE, lists.delete(id));
      if (random.u32() % 100 >= removedPercent) {
        table.write(table.put(key, 0, step % 2), encodeRow(newRow(id, 0)));
        lists.set(id, step % 2);
      } else if (slot !== NONE) {
        assert.deepEqual(table.keyAt(slot), key);
        table.remove(slot);
      }
    }
    for (const list of [0, 1]) {
      const ids: number[] = [];
      for (let slot = table.firstOf(list); slot !== NONE; slot = table.after(slot)) {
        assert.ok(ids.push(table.read(slot, decodeRow).ticket) <= table.sizeOf(list));
      }
      assert.deepEqual(
        ids,
        [...lists.keys()].filter((id) => lists.get(id) === list),
      );
    }
  }
});

test("a row keeps its list and the millisecond of its move, also in another slot", () => {
  const table = new RowTable(2, 7);
  const nowMs = Date.UTC(2100, 0, 1) + 999;
  const first = table.put(keyOf("a"), 0, 0);
  table.move(table.put(keyOf("b"), 0, 0), 1, nowMs);
  table.remove(first);
  const slot = table.find(keyOf("b"));
  assert.deepEqual([table.listOf(slot), table.sinceMs(slot)], [1, nowMs]);
});

test("a row has the documented bytes", () => {
  const entry = { cluster: "ab", index: 6, term: 7 };
  const fields = { holdsId: true, partition: 1, offset: 2, atMs: 4, keyHash: -1, timestampMs: 2 };
  const row = { ...newRow(3, 5), ...fields, entry, stage: "appended" } as const;
  const numbers = [2, 3, 4, 5, 6, 7].map((each) => `0${each}0000000000`).join("");
  const hex = `01050100${numbers}000000000000f0bf00000000000000406162${"20".repeat(14)}`;
  assert.equal(encodeRow(row).toString("hex"), hex);
  assert.deepEqual(decodeRow(Buffer.from(hex, "hex"), 0), row);
});

test("a row counts only in the list that it is in", () => {
  const table = new RowTable(2, 1);
  const slot = table.put(Buffer.alloc(16), 0, 0);
  const sizes = () => [table.sizeOf(0), table.sizeOf(1)];
  table.move(slot, 1, 0);
  assert.deepEqual(sizes(), [0, 1]);
  table.remove(slot);
  assert.deepEqual(sizes(), [0, 0]);
});
