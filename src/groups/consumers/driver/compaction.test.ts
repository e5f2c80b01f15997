import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPACT_AT_ONCE, compactWhole } from "../../../cluster/replica/testing/compacted.ts";
import { DEAD_TOPIC, KEY, offsetsOf, resultOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const POLL = { waitMs: 30_000 };

async function compact({ replica }: Rig): Promise<void> {
  await replica.appends.changeTopic({ kind: "set", name: KEY.topic, settings: COMPACT_AT_ONCE });
  await compactWhole(replica, KEY.topic);
}

test("a group gets the survivors in one run, also in a repeated call, and skips nothing", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b", "a", "c", "a", "a", "d", "d"]);
    await compact(rig);
    await rig.produce(["a"]);
    const poll = {
      ...POLL,
      runRecords: 100,
      requestId: "1",
      settings: { order: "partition" },
    } as const;
    const run = await rig.leaseOne(poll);
    assert.deepEqual(offsetsOf([run]).slice(0, 4), [1, 3, 5, 7]);
    assert.deepEqual([rig.summary.lagRecords, rig.summary.leasedRecords], [5, run.records.length]);
    await rig.failOver();
    assert.deepEqual(offsetsOf(await rig.lease(poll)), offsetsOf([run]));
    await rig.report(resultOf(run));
    assert.deepEqual([rig.summary.skippedRecords, rig.counts["done"]], [0, run.records.length]);
  }));

for (const failsOver of [false, true]) {
  test(`lanes that wait across a round continue with the newest record of their key${failsOver ? ", on a new leader" : ""}`, () =>
    withRig(async (rig) => {
      await rig.produce(["retried", "leased", "retried", "leased", "retried", "dead"]);
      const [retried, leased, dead] = await rig.lease(POLL);
      assert.ok(retried !== undefined && leased !== undefined && dead !== undefined);
      await rig.report(resultOf(retried, "fail", { delayMs: 1_000 }));
      await compact(rig);
      if (failsOver) await rig.failOver();
      // The worker still has a record that the round has removed.
      assert.deepEqual(await rig.report(resultOf(leased), resultOf(dead, "reject")), []);
      await rig.pass(1_000);
      const next = [];
      while (next.length < 2) next.push(...(await rig.lease(POLL)));
      assert.deepEqual(offsetsOf(next).sort(), [3, 4]);
      assert.deepEqual(
        next.map(({ attempt }) => attempt),
        [1, 1],
      );
      await rig.report(...next.map((lease) => resultOf(lease)));
      await rig.until(() => rig.summary.deadRecords === 1);
      assert.equal((await rig.read(DEAD_TOPIC)).length, 1);
      // After a failover, a lane notices missing records when a worker asks for more.
      await rig.lease();
      assert.deepEqual([rig.summary.lagRecords, rig.summary.skippedRecords], [0, 2]);
    }));
}

test("a record that a round removes while it is leased becomes no dead letter", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "a"]);
    const first = await rig.leaseOne(POLL);
    await compact(rig);
    await rig.report(resultOf(first, "reject"));
    assert.deepEqual(offsetsOf([await rig.leaseOne(POLL)]), [1]);
    assert.deepEqual([rig.summary.deadRecords, rig.summary.skippedRecords], [0, 1]);
  }));
