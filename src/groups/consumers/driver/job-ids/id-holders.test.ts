import assert from "node:assert/strict";
import { test } from "node:test";
import * as driverLimits from "../limits.ts";
import { later, send } from "../testing/delays.ts";
import { addJob } from "../testing/jobs.ts";
import { KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import * as limits from "./limits.ts";

async function holderOf(rig: Rig, subject = ""): Promise<string | undefined> {
  const [result] = await send(rig, [later("job", { jobId: "a" })], KEY.topic, subject);
  assert.equal(result?.duplicate, true);
  return result.heldBy;
}

test("a duplicate names a group that holds its id once another has ended the job, preferring an idle one", () =>
  withRig(async (rig) => {
    await addJob(rig, "a");
    await rig.leaseOne({ group: "busy", waitMs: 30_000 });
    await createIdleGroup(rig);
    const lease = await rig.leaseOne({ waitMs: 30_000 });
    assert.equal(await holderOf(rig), undefined);
    await rig.report(resultOf(lease));
    assert.equal(await holderOf(rig), "legacy");
    await rig.consumers.table?.delete({ ...KEY, group: "legacy" });
    assert.equal(await holderOf(rig), "busy");
    await rig.failOver({ mayListGroup: (subject) => subject === "ann" });
    assert.deepEqual([await holderOf(rig, "ann"), await holderOf(rig, "bob")], ["busy", undefined]);
  }));

async function createIdleGroup(rig: Rig, group = "legacy"): Promise<void> {
  await rig.work({ group, worker: "", maxLeases: 0 });
  assert.ok(rig.consumers.table?.summary({ ...KEY, group }));
}

test("an idle group that holds an id beside a working one is reported after a day", () =>
  withRig(async (rig) => {
    await createIdleGroup(rig);
    await addJob(rig, "a");
    await rig.pass(limits.blockedIdWarningMs - 1);
    await rig.report(resultOf(await rig.leaseOne({ waitMs: 30_000 })));
    assert.deepEqual(rig.consumers.blockedIds(), []);
    await rig.pass(1);
    await rig.failOver();
    await holderOf(rig);
    const blocked = { group: "legacy", topic: KEY.topic, heldMs: limits.blockedIdWarningMs };
    assert.deepEqual(rig.consumers.blockedIds(), [blocked]);
    await rig.leaseOne({ group: "legacy", waitMs: 30_000 });
    assert.deepEqual(rig.consumers.blockedIds(), []);
  }));

test("a topic's only group is not reported", () =>
  withRig(async (rig) => {
    await createIdleGroup(rig, KEY.group);
    await addJob(rig, "a");
    await rig.pass(limits.blockedIdWarningMs + driverLimits.workerListedMs);
    assert.deepEqual([await holderOf(rig), rig.consumers.blockedIds()], [undefined, []]);
  }));

test("a Kafka group is named, and is reported while it has no members", () =>
  withRig(async (rig) => {
    const kafka = { name: "kafka", offset: 0, hasMembers: true };
    const behind = () => kafka.name;
    await rig.failOver({
      kafkaGroups: { loaded: () => Promise.resolve(), behind, committedIn: () => [kafka] },
    });
    await addJob(rig, "a");
    await rig.report(resultOf(await rig.leaseOne({ waitMs: 30_000 })));
    await rig.pass(limits.blockedIdWarningMs);
    assert.deepEqual([await holderOf(rig), rig.consumers.blockedIds()], ["kafka", []]);
    kafka.hasMembers = false;
    assert.equal(rig.consumers.blockedIds()[0]?.group, "kafka");
  }));
