import assert from "node:assert/strict";
import { test } from "node:test";
import { below, chance, seededRandom } from "#base";
import { OffsetSet } from "./offset-set.ts";
import { rangeOf, unionOf, within } from "./ranges.ts";

test("an offset set merges adjacent ranges", () => {
  const set = new OffsetSet([5, 1, 9, 3, 4, 0, 10, 4].map(rangeOf));
  const texts = set.within().map(({ from, to }) => `${from}-${to}`);
  assert.equal(texts.join(), "0-2,3-6,9-11");
  assert.deepEqual([set.skip(2), set.skip(3), set.within(4, 9)], [2, 6, [{ from: 4, to: 6 }]]);
});

for (const [offsets, comparedSteps] of [
  [30, 1],
  [9_000, 100],
] as const) {
  test(`an offset set of up to ${offsets} offsets agrees with a Set`, () => {
    const random = seededRandom(offsets);
    const set = new OffsetSet();
    const plain = new Set<number>();
    for (let step = 0; step < 4_000; step++) {
      const from = below(random, offsets);
      const to = from + below(random, chance(random, 0.002) ? offsets / 6 : 4);
      const change = chance(random, 0.55) ? "add" : "delete";
      set[change]({ from, to });
      for (let offset = from; offset < to; offset++) plain[change](offset);
      if (step % comparedSteps > 0) continue;
      const ranges = unionOf(...Array.from(plain, rangeOf));
      const at = below(random, offsets);
      const end = at + below(random, offsets);
      const next = ranges.find((range) => range.to > at);
      assert.deepEqual(set.within(), ranges);
      assert.deepEqual([set.rangeCount, set.end], [ranges.length, ranges.at(-1)?.to ?? 0]);
      assert.deepEqual(set.within(at, end, 2), within(ranges, at, end).slice(0, 2));
      assert.equal(
        set.sizeIn(at, end),
        [...plain].filter((each) => each >= at && each < end).length,
      );
      assert.equal(set.has(at), plain.has(at));
      assert.equal(set.next(at), Math.max(at, next?.from ?? Infinity));
      assert.equal(set.skip(at), plain.has(at) ? next?.to : at);
      if (plain.has(at)) assert.equal(set.startOf(at), next?.from);
    }
  });
}
