import assert from "node:assert/strict";
import { test } from "node:test";
import { Shares } from "./shares.ts";

test("of equal shares, the largest is the one that has existed longest", () => {
  const shares = new Shares();
  for (const subject of ["b", "a", "c"]) shares.add(subject, 2);
  shares.add("c", -1);
  assert.deepEqual([shares.largest, shares.total], ["b", 5]);
  shares.add("b", -2);
  shares.add("b", 2);
  assert.equal(shares.largest, "a");
  shares.clear();
  assert.deepEqual([shares.largest, shares.total, shares.of("a")], [undefined, 0, 0]);
});
