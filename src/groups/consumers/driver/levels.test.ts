import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC } from "#base";
import { findPartition } from "#server/service";
import { CALLER, die } from "./testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, textOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const WAITING = { waitMs: 30_000 };

const finalize = (rig: Rig) => rig.replica.levels.finalize({ isDryRun: false });

function untilRewritten(rig: Rig): Promise<void> {
  const log = findPartition(rig.topics, { topic: CONSUMERS_TOPIC, partition: 0 });
  return rig.until(() => log.lowestOffset > 0, 100);
}

async function failAndPostpone(rig: Rig): Promise<void> {
  await rig.produce(["a"]);
  await rig.report(resultOf(await rig.leaseOne(WAITING), "fail", { error: "no", delayMs: 0 }));
  await rig.report(resultOf(await rig.leaseOne(WAITING), "release", { delayMs: 86_400_000 }));
}

async function countsAfterElection(rig: Rig) {
  await rig.failOver();
  const { delayed, retrying } = await (await rig.consumers.jobs()).counts(KEY, CALLER);
  return { delayed, retrying };
}

test("a job that was postponed after a failure is still delayed after an election", () =>
  withRig(async (rig) => {
    await finalize(rig);
    await failAndPostpone(rig);
    assert.deepEqual(await countsAfterElection(rig), { delayed: 1, retrying: 0 });
    await (await rig.consumers.jobs()).retry(KEY, { offset: 0 }, CALLER);
    await rig.report(resultOf(await rig.leaseOne(WAITING), "fail", { delayMs: 60_000 }));
    assert.deepEqual(await countsAfterElection(rig), { delayed: 0, retrying: 1 });
  }));

test("an upgraded cluster does not store that postponement before it is finalized", () =>
  withRig(async (rig) => {
    await failAndPostpone(rig);
    assert.deepEqual(await countsAfterElection(rig), { delayed: 0, retrying: 1 });
  }));

test("a new cluster raises its level to store that postponement", (t) =>
  withRig(async (rig) => {
    t.mock.method(rig.topics, "levelRejection", () => undefined);
    t.mock.method(rig.topics, "requireLevel", () => finalize(rig));
    await failAndPostpone(rig);
    await untilRewritten(rig);
    assert.deepEqual(await countsAfterElection(rig), { delayed: 1, retrying: 0 });
  }));

test("the place of a redrive from before finalize is stored afterwards", () =>
  withRig(async (rig) => {
    await rig.produce(["dead"]);
    await rig.work();
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    await die(rig);
    await (await rig.consumers.jobs()).retry(KEY, { offset: 0 }, CALLER);
    await rig.produce(["later"]);
    await finalize(rig);
    await untilRewritten(rig);
    await rig.failOver();
    assert.equal(textOf((await rig.leaseOne(WAITING)).records[0]?.value), "dead");
  }));
