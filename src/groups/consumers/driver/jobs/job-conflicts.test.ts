/** Jobs beside a running redrive, the limit on ids, and compaction. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Lease } from "#base";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { Claim } from "../adding/claims.ts";
import * as limits from "../limits.ts";
import { later, send } from "../testing/delays.ts";
import { CALLER, statesOf } from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

for (const order of ["key", "partition"] as const) {
  for (const failsOver of [false, true]) {
    test(`order ${order}: dead jobs of one lane run in the order of their retries (new leader: ${failsOver})`, () =>
      withRig(async (rig) => {
        await rig.produce(["a", "a", "a", "a", "a", "a"]);
        await rig.work({ settings: { order } });
        await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
        const next = () => rig.leaseOne({ runRecords: 1, waitMs: 30_000 });
        for (let count = 1; count <= 6; count++) {
          await rig.report(resultOf(await next(), "reject"));
          await rig.until(() => rig.summary.deadRecords === count);
        }
        const retry = async (offset: number) =>
          (await rig.consumers.jobs()).retry(KEY, { offset }, CALLER);
        await retry(5);
        const running = await next();
        await rig.report(resultOf(running, "release"));
        assert.equal(await retry(1), true);
        const first = await next();
        assert.equal(await retry(3), true);
        if (failsOver) await rig.failOver();
        await rig.report(resultOf(running), resultOf(first));
        assert.equal(await statesOf(rig), "dead waiting dead waiting dead finished");
        await rig.report(resultOf(await next()));
        assert.equal(await statesOf(rig), "dead finished dead waiting dead finished");
        await rig.report(resultOf(await next()));
        assert.equal(await statesOf(rig), "dead finished dead finished dead finished");
        assert.deepEqual([await rig.lease(), rig.summary.lagRecords], [[], 0]);
      }));
  }
}

async function fillIds(rig: Rig, topic: string): Promise<void> {
  await rig.createTopic("mail");
  await rig.produce(["a", "b", "c"]);
  await rig.failOver({ delayLimits: { ...limits.delays, jobIdsMax: 16 } });
  await send(
    rig,
    Array.from({ length: 14 }, (_, at) => later("job", { jobId: `${at}` })),
    topic,
  );
}

function withIds(lease: Lease, topic: string, ...ids: string[]) {
  const outputs = ids.map((jobId) => ({ topic, record: { value: null }, delay: { jobId } }));
  return resultOf(lease, "done", { outputs });
}

test("outputs wait for room for their ids, and only the oldest is planned again", (t) =>
  withRig(async (rig) => {
    await fillIds(rig, "mail");
    const leases = await rig.lease({ waitMs: 30_000 });
    await rig.report(...leases.map((lease, at) => withIds(lease, "mail", `new${at}`)));
    assert.equal(await statesOf(rig), "active active active");
    const plans = t.mock.method(Claim.prototype, "take");
    await rig.pass(limits.roomCheckMs);
    assert.equal(plans.mock.callCount(), 1);
    const mails = await rig.lease({ topic: "mail", maxLeases: 14, waitMs: 30_000 });
    await rig.work({ topic: "mail", results: mails.map((lease) => resultOf(lease)) });
    await rig.pass(limits.roomCheckMs);
    assert.equal(await statesOf(rig), "finished finished finished");
    assert.equal((await rig.read("mail")).length, 17);
  }));

for (const topic of ["orders", "mail"]) {
  test(`an output to ${topic} does not wait for ids that only its own group can free`, () =>
    withRig(async (rig) => {
      await fillIds(rig, "orders");
      await rig.report(withIds(await rig.leaseOne({ waitMs: 30_000 }), topic, "x", "y", "z"));
      assert.match(await statesOf(rig), /^retrying/);
    }));
}

test("a job that compaction removes before its group reaches it is unknown", () =>
  withRig(async (rig) => {
    await rig.replica.appends.changeTopic({
      kind: "set",
      name: "orders",
      settings: COMPACT_AT_ONCE,
    });
    await rig.produce(["a", "a"]);
    assert.equal(await statesOf(rig), "waiting waiting");
    await compactWhole(rig.replica, "orders");
    assert.equal(await statesOf(rig), "unknown waiting");
    await rig.work();
    assert.equal(await statesOf(rig), "unknown waiting");
  }));

test("two groups do not wait for each other's ids", () =>
  withRig(async (rig) => {
    await fillIds(rig, "mail");
    await send(rig, [later("job", { jobId: "own" })]);
    await rig.report(withIds(await rig.leaseOne({ waitMs: 30_000 }), "mail", "x"));
    const mail = await rig.leaseOne({ topic: "mail", waitMs: 30_000 });
    await rig.work({ topic: "mail", results: [withIds(mail, "orders", "x", "y")] });
    const jobs = await rig.consumers.jobs();
    const { state } = await jobs.stateOf({ ...KEY, topic: "mail" }, { offset: 0 }, CALLER);
    assert.equal(state, "retrying");
    assert.match(await statesOf(rig), /^active/);
  }));
