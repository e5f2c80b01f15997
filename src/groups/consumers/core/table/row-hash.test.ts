import assert from "node:assert/strict";
import { test } from "node:test";
import { below, seededRandom } from "#base";
import { RowHash } from "./row-hash.ts";
import { NAME_CHAIN, NO_ROW, Rows } from "./rows.ts";

for (const hashes of [3, 1_000]) {
  test(`an index with ${hashes} different hashes finds exactly its rows while it grows`, () => {
    const random = seededRandom(hashes);
    const rows = new Rows();
    const all = Array.from({ length: 600 }, () => rows.allocate("queued"));
    const hashOf = (row: number): number => row % hashes;
    const index = new RowHash(rows, NAME_CHAIN, hashOf, 42);
    const members = new Set<number>();
    const isFound = (row: number) => index.find(hashOf(row), (each) => each === row) !== NO_ROW;
    for (let step = 1; step <= 2_000; step++) {
      const row = below(random, all.length);
      if (members.delete(row)) index.delete(row);
      else for (const each of [index, members]) each.add(row);
      if (step === 1_000) index.reserve(5_000);
      if (step % 100 === 0) assert.deepEqual(new Set(all.filter(isFound)), members);
    }
  });
}

test("a lookup among many rows compares only a few", () => {
  const rows = new Rows();
  const all = Array.from({ length: 5_000 }, () => rows.allocate("queued"));
  const index = new RowHash(rows, NAME_CHAIN, (row) => row, 42);
  for (const row of all) index.add(row);
  let compared = 0;
  for (const row of all) index.find(row, (each) => ++compared > 0 && each === row);
  assert.ok(compared < 3 * all.length, `${compared}`);
});
