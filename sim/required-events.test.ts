import assert from "node:assert/strict";
import { test } from "node:test";
import type { RunOptions, RunResult } from "./outcome.ts";
import { withRequiredEvents } from "./required-events.ts";

const OPTIONS: RunOptions = { subject: "delays", seed: 1, replicas: 3, minutes: 1 };

/** A storm that releases its first record after `neededMinutes`. */
function stormOf(
  neededMinutes: number,
  violations: RunResult["violations"] = [],
): (options: RunOptions) => Promise<RunResult> {
  return ({ minutes }) =>
    Promise.resolve({
      simulatedMs: 60_000 * minutes,
      violations,
      transcript: "",
      lastEvents: [],
      events: 1,
      appends: 1,
      acknowledged: 1,
      topicRecords: 0,
      leaders: 2,
      counts: { released: minutes >= neededMinutes ? 1 : 0 },
    });
}

test("a storm is extended until its events have happened", async () => {
  const { simulatedMs, violations } = await withRequiredEvents(OPTIONS, stormOf(2));
  assert.deepEqual({ simulatedMs, violations }, { simulatedMs: 120_000, violations: [] });
});

test("a storm fails if an event never happens", async () => {
  const { violations } = await withRequiredEvents(OPTIONS, stormOf(Infinity));
  assert.deepEqual(violations, [{ rule: "V2", message: "these events never happened: released" }]);
});

test("a failed storm keeps its violations, and a short one needs no events", async () => {
  const found = [{ rule: "Q1", message: "" }];
  const failed = await withRequiredEvents(OPTIONS, stormOf(Infinity, found));
  assert.deepEqual(failed.violations, found);
  const short = await withRequiredEvents({ ...OPTIONS, minutes: 0.5 }, stormOf(Infinity));
  assert.deepEqual(short.violations, []);
});
