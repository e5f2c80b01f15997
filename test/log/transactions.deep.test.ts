import { test } from "node:test";
import { runTransactions } from "./transaction-program.ts";

test("filtered reads equal a model across segments, truncations, restarts and rewrites", async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    await t.test(`seed ${seed}`, () => runTransactions(seed, 200));
  }
});

test("the same with merges, and on a follower that gets pieces", async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    await t.test(`seed ${seed}`, () => runTransactions(seed, 300, true));
  }
});
