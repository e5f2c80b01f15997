import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC } from "#base";
import { LANE_LIMITS } from "#groups/consumers/core";
import { memoryPlan } from "#memory";
import { findPartition } from "#server/service";
import { stateRewriteEveryBytes, storedRowBytes } from "./limits.ts";
import { addJobs, finish, withRoomFor } from "./testing/jobs.ts";
import { bytes, offsetsOf, resultOf, withRig } from "./testing/rig.ts";

const POLL = { waitMs: 30_000 };

test("a million records behind a stuck key delay no other key, and need no state", () =>
  withRig(async (rig) => {
    const batch = new Array(10_000).fill({ key: bytes("stuck"), value: bytes("x") });
    for (let count = 0; count < 100; count++) await rig.produce(batch);
    await rig.produce(["other"]);
    const stuck = await rig.leaseOne(POLL);
    const other = await rig.leaseOne(POLL);
    assert.deepEqual(offsetsOf([stuck, other]), [0, 1_000_000]);
    assert.ok(rig.meter.bytesMax - rig.meter.free <= memoryPlan().workerCacheBytes);
    await rig.report(resultOf(other));
    assert.equal(await rig.consumers.rewrite(), true);
    const state = await rig.read(CONSUMERS_TOPIC);
    assert.ok(state.length === 1 && (state[0]?.value?.length ?? Infinity) < 200);
    await rig.failOver();
    assert.equal(rig.summary.lagRecords, 1_000_000);
    await rig.report(resultOf(stuck));
    assert.deepEqual(offsetsOf(await rig.lease(POLL)), [1]);
  }));

for (const [recordsPerKey, outcome] of [
  [1, "run"],
  [2, "wait"],
] as const) {
  test(`behind the most retrying keys with ${recordsPerKey} records each, new keys ${outcome}, also with the next leader`, () =>
    withRig(async (rig) => {
      const { groupLanesMax } = LANE_LIMITS;
      await rig.failOver({ laneLimits: LANE_LIMITS });
      const length = recordsPerKey * groupLanesMax;
      await rig.produce(Array.from({ length }, (_, at) => `${Math.floor(at / recordsPerKey)}`));
      const fields = { delayMs: 60_000, error: "x".repeat(300) };
      for (let failed = 0; failed < groupLanesMax;) {
        const leases = await rig.lease({ maxLeases: 1_000, waitMs: 30_000 });
        await rig.report(...leases.map((lease) => resultOf(lease, "fail", fields)));
        failed += leases.length;
      }
      await rig.produce(["new"]);
      await rig.failOver({ laneLimits: LANE_LIMITS });
      assert.deepEqual(
        [offsetsOf(await rig.lease()), rig.summary.waitingLanes],
        [outcome === "run" ? [length] : [], groupLanesMax],
      );
    }));
}

test("the state is rewritten once its changes have outgrown it", () =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(2_048));
    await rig.work();
    const state = findPartition(rig.topics, { topic: CONSUMERS_TOPIC, partition: 0 });
    for (let round = 0; state.lowestOffset === 0; round++) {
      assert.ok(
        1_000 * round * storedRowBytes < 2 * stateRewriteEveryBytes,
        "a rewrite is overdue",
      );
      await addJobs(rig, `${round}-`, 1_000);
      await finish(rig, 1_000);
    }
  }));
