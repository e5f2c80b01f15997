import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC } from "#base";
import { memoryPlan } from "#memory";
import * as consumerLimits from "../core/limits.ts";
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

test("at the limit of lanes new keys wait, also with the next leader", () =>
  withRig(async (rig) => {
    await rig.produce(
      Array.from({ length: consumerLimits.groupLanesMax + 1 }, (_, at) => `key ${at}`),
    );
    const fields = { delayMs: 60_000, error: "x".repeat(300) };
    for (let failed = 0; failed < consumerLimits.groupLanesMax;) {
      const leases = await rig.lease({ maxLeases: 1_000, waitMs: 30_000 });
      await rig.report(...leases.map((lease) => resultOf(lease, "fail", fields)));
      failed += leases.length;
    }
    // The failures are more than the growth after which the state is rewritten.
    const state = rig.topics.partition({ topic: CONSUMERS_TOPIC, partition: 0 });
    await rig.until(() => (state?.lowestOffset ?? 0) > 0);
    await rig.failOver();
    assert.deepEqual(
      [await rig.lease(), rig.summary.waitingLanes],
      [[], consumerLimits.groupLanesMax],
    );
  }));
