import assert from "node:assert/strict";
import { test } from "node:test";
import { offsetsOf, resultOf, withRig } from "./testing/rig.ts";

test("a lease has several records of its key, which the next leader repeats and finishes", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b", "a", "b", "a", "a", "a"]);
    const poll = { runRecords: 4, requestId: "first" };
    const leases = await rig.lease(poll);
    assert.deepEqual(offsetsOf(leases), [0, 2, 4, 5, 1, 3]);
    assert.equal(rig.summary.leasedRecords, 6);
    await rig.failOver();
    assert.deepEqual(await rig.lease(poll), leases);
    await rig.report(resultOf(leases[0] ?? assert.fail(), "fail", { offset: 4, delayMs: 0 }));
    assert.equal(rig.summary.lagRecords, 5);
    assert.deepEqual(offsetsOf(await rig.lease({ runRecords: 4 })), [4], "a retry is alone");
  }));

test("workers share a rate, which saves a quarter second and wakes their polls", () =>
  withRig(async (rig) => {
    await rig.produce(Array.from({ length: 20 }, (_, key) => String(key)));
    const taken = async (worker: string, waitMs = 0): Promise<number> =>
      (await rig.lease({ worker, waitMs, settings: { ratePerSecond: 8 } })).length;
    assert.deepEqual([await taken("one"), await taken("two")], [3, 0]);
    const waiting = taken("two", 30_000);
    await rig.pass(124);
    await rig.pass(1);
    assert.equal(await waiting, 1);
    await rig.pass(10_000);
    assert.equal(await taken("one"), 3);
    await assert.rejects(
      rig.lease({ settings: { ratePerSecond: NaN } }),
      /rate_per_second must be/,
    );
  }));

test("a batch counts once for the concurrency of its group, also for the next leader", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b", "c", "d", "e", "f", "g"]);
    const batch = (requestId: string) =>
      rig.lease({ requestId, maxRecords: 3, settings: { groupConcurrency: 2 } });
    const first = await batch("1");
    assert.deepEqual(offsetsOf(await batch("2")), [3, 4, 5]);
    await rig.failOver();
    assert.deepEqual(await batch("3"), []);
    await rig.report(...first.map((lease) => resultOf(lease)));
    assert.deepEqual(offsetsOf(await batch("4")), [6]);
    await assert.rejects(batch(""), /set request_id/);
  }));
