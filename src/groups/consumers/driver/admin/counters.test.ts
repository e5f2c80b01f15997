import assert from "node:assert/strict";
import { test } from "node:test";
import { KEY, resultOf, withRig } from "../testing/rig.ts";

test("a group counts each result once, and starts a new series under a new leader", () =>
  withRig(async (rig) => {
    const counters = () => rig.consumers.table?.describe(KEY, 0)?.counters ?? assert.fail();
    await rig.produce(["done", "failed", "released", "expired"]);
    const [done, failed, released] = await rig.lease({ settings: { leaseMs: 2_000 } });
    assert.ok(done && failed && released);
    const { sinceMs } = counters();
    const results = [resultOf(done), resultOf(failed, "fail"), resultOf(released, "release")];
    await rig.report(...results);
    await rig.report(...results);
    assert.deepEqual(counters(), { sinceMs, completedRecords: 1, failedAttempts: 1 });
    await rig.pass(2_000);
    assert.deepEqual(counters(), { sinceMs, completedRecords: 1, failedAttempts: 2 });

    await rig.failOver();
    assert.deepEqual(counters(), {
      sinceMs: sinceMs + 2_000,
      completedRecords: 0,
      failedAttempts: 0,
    });
  }));
