import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { limits } from "#base";
import type { Warnings } from "#base";
import { MISSING_GROUP_WARNING_MS, MissingGroups } from "./missing-groups.ts";

function watcherOf(t: TestContext) {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const once = t.mock.fn();
  const groups = new MissingGroups({ once } as unknown as Warnings);
  /** Resolves with the number of warnings after a response at that time. */
  return async (atMs: number, groupMissing: boolean, group = "billing"): Promise<number> => {
    nowMs = atMs;
    await groups.watch({ log: "orders", group }, Promise.resolve({ groupMissing }));
    return once.mock.callCount();
  };
}

test("the time until the warning starts again after the group has existed", async (t) => {
  const warningsAt = watcherOf(t);
  await warningsAt(0, true);
  await warningsAt(1, false);
  assert.equal(await warningsAt(MISSING_GROUP_WARNING_MS, true), 0);
  assert.equal(await warningsAt(2 * MISSING_GROUP_WARNING_MS, true), 1);
});

test("the number of watched groups is limited", async (t) => {
  const warningsAt = watcherOf(t);
  for (let at = 0; at <= limits.warningsMax; at++) await warningsAt(0, true, `g${at}`);
  assert.equal(await warningsAt(MISSING_GROUP_WARNING_MS, true, "g0"), 0);
  assert.equal(await warningsAt(MISSING_GROUP_WARNING_MS, true, `g${limits.warningsMax}`), 1);
});
