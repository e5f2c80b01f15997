import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seededRandom } from "#base";
import { isBefore, Positions } from "./positions.ts";
import type { Position } from "./positions.ts";
import { NEVER, Timetable } from "./timetable.ts";

const random = seededRandom(1);
const newKey = (): Uint8Array =>
  new Uint8Array(Uint32Array.from({ length: 4 }, () => random.u32()).buffer);

test("positions agree with a sorted list while they grow and shrink", () => {
  const keys = Array.from({ length: 2_000 }, newKey);
  // These share a bucket.
  for (const key of keys.slice(0, 20)) key.fill(7, 0, 12);
  const positions = new Positions(random.u32());
  const model = new Map<Uint8Array, Position>();
  for (let offset = 0; offset < 40_000; offset++) {
    const key = keys[below(random, keys.length)] as Uint8Array;
    const row = positions.find(key);
    assert.equal(row < 0 ? undefined : positions.dueAt(row).offset, model.get(key)?.offset);
    if (model.delete(key)) positions.remove(row);
    if (offset % 20_000 < 8_000) {
      const position = { key, offset, atMs: below(random, 50), sizeBytes: offset };
      positions.add(position);
      model.set(key, position);
    }
    if (offset % 1_000 !== 0) continue;
    positions.removeOffsets((each) => each % 5 === 0);
    for (const each of model.values()) if (each.offset % 5 === 0) model.delete(each.key);
    const sorted = [...model.values()].sort((a, b) => (isBefore(a, b) ? -1 : 1));
    for (const start of [{ atMs: 0, offset: 0 }, { atMs: 25, offset: offset / 2 }, NEVER]) {
      const expected = sorted.filter((each) => !isBefore(each, start));
      assert.deepEqual(
        positions.from(start, () => true),
        expected,
      );
    }
    const ends = [positions.first, positions.last].map((end) =>
      end < 0 ? undefined : positions.at(end),
    );
    assert.deepEqual([positions.size, ...ends], [model.size, sorted[0], sorted.at(-1)]);
  }
});

test("a page does not compare its start with every position", () => {
  const table = new Timetable(NEVER, 1);
  for (let offset = 0; offset < 10_000; offset++) {
    table.write({ key: newKey(), offset, atMs: (offset * 7) % 10_000, sizeBytes: 1 });
  }
  let comparisons = 0;
  const start = {
    offset: 0,
    get atMs(): number {
      comparisons += 1;
      return 9_000;
    },
  };
  assert.deepEqual(
    table.earliest((_, count) => count < 2, start).map(({ atMs }) => atMs),
    [9_000, 9_001],
  );
  assert.ok(comparisons < 30, `${comparisons}`);
});

test("the count of records beyond the memory ignores cancellations of unknown ids", () => {
  const table = new Timetable(NEVER, 1);
  const keys = Array.from({ length: 8_000 }, newKey);
  let offset = 0;
  for (const key of keys) {
    table.write({ key, offset: offset++, atMs: below(random, 1e6), sizeBytes: 1 });
    if (table.size > 100) table.shrink();
  }
  for (const key of [...keys.slice(0, 3_000), ...Array.from({ length: 3_000 }, newKey)]) {
    table.write({ key, offset: offset++, atMs: 0, sizeBytes: 0 });
  }
  assert.ok(!table.isComplete && Math.abs(table.count - 5_000) < 500, `${table.count}`);
});
