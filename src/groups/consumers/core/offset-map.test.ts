import assert from "node:assert/strict";
import { test } from "node:test";
import { below, chance, seededRandom } from "#base";
import { OffsetMap } from "./offset-map.ts";

const OFFSETS = 4_000;

test("an offset map agrees with a Map while its chunks split, merge and disappear", () => {
  const random = seededRandom(1);
  const map = new OffsetMap();
  const plain = new Map<number, number>();
  const set = (offset: number): void => {
    const value = below(random, 100);
    map.set(offset, value);
    plain.set(offset, value);
  };
  const compare = (): void => {
    const items = [...plain].sort(([one], [other]) => one - other);
    const from = below(random, OFFSETS + 1);
    const to = from + below(random, OFFSETS);
    const earlier = items.filter(([offset]) => offset < from);
    const values = items.filter(([at]) => at >= from && at < to).map(([, value]) => value);
    assert.deepEqual([map.size, map.last], [items.length, items.at(-1)?.[0] ?? -1]);
    assert.equal(map.get(from), plain.get(from));
    assert.equal(map.next(from), items[earlier.length]?.[0] ?? Infinity);
    assert.deepEqual([map.values(from, to), map.values(from, to, 3)], [values, values.slice(0, 3)]);
    assert.equal(map.countBelow(from), earlier.length);
    const difference = earlier.reduce((sum, [offset, value]) => sum + offset - value, 0);
    assert.equal(map.differenceBelow(from), difference);
  };
  for (let offset = 0; offset < OFFSETS; offset += 3) set(offset);
  for (const setRatio of [0.9, 0.02, 0.5, 0]) {
    for (let step = 0; step < 3 * OFFSETS; step++) {
      const offset = below(random, OFFSETS);
      if (chance(random, setRatio)) set(offset);
      else for (const each of [map, plain]) each.delete(offset);
      if (step % 200 === 0) compare();
    }
  }
  for (const offset of plain.keys()) map.delete(offset);
  plain.clear();
  compare();
});

test("a chunk that takes over its neighbour's items forgets its cached sum", () => {
  const map = new OffsetMap();
  for (let offset = 1; offset <= OFFSETS; offset++) map.set(offset, offset - 1);
  for (let offset = 1; offset <= OFFSETS; offset++) {
    if (offset % 10 > 0) map.delete(offset);
    assert.equal(map.differenceBelow(Infinity), map.size);
  }
});
