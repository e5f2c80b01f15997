import assert from "node:assert/strict";
import { test } from "node:test";
import { Journal } from "./load/journal.ts";
import { TICK_MS, Waits } from "./waits.ts";

const LIMITS = { calmMs: 2 * TICK_MS, stormMs: 4 * TICK_MS };
const KIND = { name: "a record" };

function setUp(): { waits: Waits; rulesAfter: (ticks: number) => string[] } {
  const journal = new Journal();
  const waits = new Waits(journal, LIMITS);
  const rulesAfter = (ticks: number): string[] => {
    for (let left = ticks; left > 0; left--) waits.tick(TICK_MS, true);
    return journal.violations.map(({ rule }) => rule);
  };
  return { waits, rulesAfter };
}

test("a wait during a repair has the lower limit, and is reported once", async () => {
  const { waits, rulesAfter } = setUp();
  waits.begin(KIND, "a reader from the storm waits");
  await waits.calmly(() => {
    waits.begin(KIND, "a reader waits");
    waits.begin(KIND, "another reader waits").end();
    assert.deepEqual(rulesAfter(2), []);
    assert.deepEqual(rulesAfter(1), ["long-repair-wait"]);
    assert.deepEqual(rulesAfter(10), ["long-repair-wait", "long-storm-wait"]);
    return Promise.resolve();
  });
});

test("time without a healthy majority, stalls of the test and timeouts do not count", () => {
  const { waits, rulesAfter } = setUp();
  waits.begin({ ...KIND, timeoutsMs: TICK_MS }, "a reader waits");
  for (let left = 10; left > 0; left--) waits.tick(TICK_MS, false);
  waits.tick(10 * TICK_MS, true);
  assert.deepEqual(rulesAfter(5), []);
  assert.deepEqual(rulesAfter(1), ["long-storm-wait"]);
});

test("a long wait with timeouts asks for a lasting leader, and keeps its limit", () => {
  const { waits, rulesAfter } = setUp();
  const plain = waits.begin(KIND, "a reader waits");
  rulesAfter(1);
  waits.begin({ ...KIND, timeoutsMs: TICK_MS }, "a group waits");
  assert.deepEqual([rulesAfter(2), waits.needsLastingLeader], [[], false]);
  plain.end();
  assert.deepEqual([rulesAfter(1), waits.needsLastingLeader], [[], true]);
  assert.deepEqual([rulesAfter(3), waits.needsLastingLeader], [["long-storm-wait"], false]);
});
