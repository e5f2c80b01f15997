import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeShares } from "./range-shares.ts";

const FULL = { code: "RESOURCE_EXHAUSTED", message: /Current usage is 37500,/ };

test("the topics of one administrator have one share, also their dead letters and deleted ones", () => {
  const names = new Map([
    [1, "shop"],
    [2, "shop.billing.dead"],
    [3, "shop-returns"],
    [4, "salaries"],
  ]);
  const all = Array.from({ length: 37_500 }, (_, at) => ({ topicId: 1 + (at % 2) }));
  const withId = (id: number) => (names.has(id) ? { name: names.get(id) ?? "" } : undefined);
  const table = { erasures: { all }, withId };
  const shares = new RangeShares();
  const ofShop = (topic: string): boolean => ["shop", "shop-returns"].includes(topic);

  assert.throws(() => shares.check(table, 3, 1, ofShop), FULL);
  shares.check(table, 4, 9_000, (topic) => topic === "salaries");
  shares.check(table, 3, 9_000, () => true);

  names.delete(1);
  names.set(5, "shop");
  assert.throws(() => shares.check(table, 5, 1, ofShop), FULL);
  all.length = 0;
  shares.check(table, 5, 37_500, ofShop);
});
