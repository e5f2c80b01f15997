import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { addJob, CALLER, die, finish, holderOf, reportOf, retry } from "../testing/jobs.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const ORDERS = { topic: KEY.topic, partition: 0 };
const LETTERS = { topic: DEAD_TOPIC, partition: 0 };
const KEYED = { record: { key: bytes("k"), value: bytes("v") } };

/** The state and the offset of the job that the id means. */
async function meaningOf(rig: Rig, jobId: string): Promise<string> {
  const { state, offset } = await reportOf(rig, { jobId });
  return state === "unknown" ? state : `${state} ${offset}`;
}

test("a redriven job holds its id again after later jobs have used it, also on a new leader", () =>
  withRig(async (rig) => {
    const first = await addJob(rig, "a");
    await die(rig);
    for (let count = 0; count < 2; count++) {
      await addJob(rig, "a");
      await finish(rig, 1);
    }
    assert.equal(await meaningOf(rig, "a"), "finished 2");
    await retry(rig, first);
    for (let count = 0; count < 2; count++) {
      assert.deepEqual(await addJob(rig, "a"), { ...first, duplicate: true });
      assert.equal(await meaningOf(rig, "a"), "waiting 0");
      await rig.failOver();
    }
    await die(rig);
    assert.equal(await meaningOf(rig, "a"), "finished 2");
    await retry(rig, first);
    assert.equal(await holderOf(rig, "a"), 0);
    await finish(rig, 1);
    assert.equal(await holderOf(rig, "a"), undefined);
  }));

test("an id means its newest unfinished job, in whichever order the jobs were redriven", () =>
  withRig(async (rig) => {
    const dead = [];
    for (const partition of [1, 0, 1]) {
      dead.push(await addJob(rig, "a", { partition }));
      await die(rig);
    }
    const newest = await addJob(rig, "a", { delayMs: 60_000 });
    for (const at of [1, 2, 0]) await retry(rig, dead[at] ?? assert.fail());
    const jobs = await rig.consumers.jobs();
    for (const holder of [newest, ...dead.toReversed()]) {
      assert.deepEqual(await addJob(rig, "a"), { ...holder, duplicate: true });
      assert.ok(await jobs.cancel(KEY, { jobId: "a" }, CALLER));
      await rig.pass(1_000);
    }
    assert.equal(await holderOf(rig, "a"), undefined);
  }, 2));

for (const source of ["record", "dead letter"]) {
  test(`a running job keeps its id after its ${source} was deleted`, () =>
    withRig(async (rig) => {
      await addJob(rig, "a", KEYED);
      if (source !== "record") {
        await die(rig);
        await retry(rig, { jobId: "a" });
        assert.equal(await holderOf(rig, "a"), 0);
      }
      const lease = await rig.leaseOne({ waitMs: 30_000 });
      await addJob(rig, "waiting", KEYED);
      await rig.replica.retention.removeBefore(ORDERS, 2);
      if (source === "record") await rig.failOver();
      else await rig.replica.retention.removeBefore(LETTERS, 1);
      assert.deepEqual([await holderOf(rig, "a"), await meaningOf(rig, "a")], [0, "active 0"]);
      assert.equal(await holderOf(rig, "waiting"), undefined);
      await rig.report(resultOf(lease));
      assert.equal(await holderOf(rig, "a"), undefined);
    }));
}

test("a redriven job keeps its id after compaction has removed its record", () =>
  withRig(async (rig) => {
    await rig.produce(["first"]);
    await finish(rig, 1);
    await addJob(rig, "a", KEYED);
    await die(rig);
    await addJob(rig, "b", KEYED);
    const change = { kind: "set", name: KEY.topic, settings: COMPACT_AT_ONCE } as const;
    await rig.replica.appends.changeTopic(change);
    await compactWhole(rig.replica, KEY.topic);
    assert.deepEqual(
      (await rig.read(KEY.topic)).map(({ offset }) => offset),
      [0, 2],
    );
    await rig.failOver();
    await retry(rig, { jobId: "a" });
    await rig.pass(1_000);
    assert.equal(await holderOf(rig, "a"), 1);
  }));

test("a retry by id leaves a dead job alone if its id is reused during the call", (t) =>
  withRig(async (rig) => {
    await rig.failOver({ pinning: (_, change) => reuse().then(change) });
    const reuse = t.mock.fn((): Promise<unknown> => Promise.resolve());
    await addJob(rig, "a");
    await die(rig);
    reuse.mock.mockImplementation(() => addJob(rig, "a"));
    assert.equal(await (await rig.consumers.jobs()).retry(KEY, { jobId: "a" }, CALLER), false);
    assert.deepEqual([await meaningOf(rig, "a"), rig.summary.deadRecords], ["waiting 1", 1]);
  }));

for (const removal of ["deleted", "erased"]) {
  test(`a redriven job has ended once its dead letter is ${removal}`, () =>
    withRig(async (rig) => {
      await addJob(rig, "a");
      await die(rig);
      await rig.consumers.table?.redrive(KEY);
      assert.equal(await holderOf(rig, "a"), 0);
      if (removal === "deleted") await rig.replica.retention.removeBefore(LETTERS, 1);
      else await rig.replica.eraser.eraseRecords(LETTERS, { from: 0, to: 1 });
      assert.equal(await holderOf(rig, "a"), undefined);
    }));
}
