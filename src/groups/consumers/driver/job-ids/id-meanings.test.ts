import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBatch, encodeBatch, JOB_ID_HEADER } from "#base";
import type { JobPosition, TargetedBatch } from "#base";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { keyOf } from "../delays/stored.ts";
import * as driverLimits from "../limits.ts";
import { addJob, CALLER, die, holderOf } from "../testing/jobs.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobRows } from "./job-rows.ts";

/** One topic's share is 14 ids. */
const FEW_IDS = { delayLimits: { ...driverLimits.delays, jobIdsMax: 16 } };
const ORDERS = { topic: KEY.topic, partition: 0 };
const KEYED = { record: { key: bytes("k"), value: bytes("v") } };

/** The state and the offset of the job that the id means. */
async function meaningOf(rig: Rig, jobId: string): Promise<string> {
  const { state, offset } = await (await rig.consumers.jobs()).stateOf(KEY, { jobId }, CALLER);
  return state === "unknown" ? state : `${state} ${offset}`;
}

async function retry(rig: Rig, job: JobPosition, group: string = KEY.group): Promise<void> {
  assert.ok(await (await rig.consumers.jobs()).retry({ ...KEY, group }, job, CALLER));
}

async function finishOne(rig: Rig, group: string = KEY.group): Promise<void> {
  const lease = await rig.leaseOne({ group, waitMs: 30_000 });
  await rig.work({ group, results: [resultOf(lease)] });
}

/** Lets jobs with new ids die, until they have evicted all earlier ids. */
async function evictAll(rig: Rig): Promise<void> {
  for (let at = 0; at < 18; at++) {
    await addJob(rig, `filler-${at}`);
    await die(rig);
    await rig.pass(1_000);
  }
}

test("a redriven job holds its id again after later jobs have used it, also on a new leader", () =>
  withRig(async (rig) => {
    const first = await addJob(rig, "a");
    await die(rig);
    for (let count = 0; count < 2; count++) {
      await addJob(rig, "a");
      await finishOne(rig);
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
    await finishOne(rig);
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

test("a job that only another group has redriven holds its id", () =>
  withRig(async (rig) => {
    const first = await addJob(rig, "a");
    await die(rig, 1, "audit");
    await finishOne(rig);
    await addJob(rig, "a");
    for (const group of [KEY.group, "audit"]) await finishOne(rig, group);
    await retry(rig, first, "audit");
    assert.deepEqual([await holderOf(rig, "a"), await meaningOf(rig, "a")], [0, "finished 0"]);
  }));

test("an earlier job gets its id back from a letter that lacks its headers", (t) =>
  withRig(async (rig) => {
    const first = await addJob(rig, "a");
    const { topics } = rig;
    const appendAll = topics.appendAll.bind(topics);
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    const omitting = t.mock.method(topics, "appendAll", ((batches, ...rest) =>
      appendAll(batches.map(withoutContent), ...rest)) satisfies typeof appendAll);
    await die(rig);
    omitting.mock.restore();
    assert.equal((await rig.read(DEAD_TOPIC))[0]?.value, null);
    await addJob(rig, "a");
    await finishOne(rig);
    await retry(rig, first);
    assert.equal(await holderOf(rig, "a"), 0);
  }));

function withoutContent(each: TargetedBatch): TargetedBatch {
  if (each.to.topic !== DEAD_TOPIC) return each;
  const headers = (decodeBatch(each.batch)[0]?.headers ?? [])
    .filter(({ key }) => key !== JOB_ID_HEADER)
    .concat({ key: "proglog-omitted", value: bytes("too large") });
  return { ...each, batch: encodeBatch([{ value: null, headers }], { nowMs: 1 }) };
}

test("jobs whose id was evicted get it back, and keep it after they have finished", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    for (const jobId of ["a", "a", "b"]) {
      await addJob(rig, jobId);
      await die(rig);
    }
    await evictAll(rig);
    assert.deepEqual(
      [await meaningOf(rig, "a"), await meaningOf(rig, "b")],
      ["unknown", "unknown"],
    );
    await retry(rig, { offset: 2 });
    await finishOne(rig);
    for (let count = 0; count < 3; count++) await rig.pass(1_000);
    assert.equal(await meaningOf(rig, "b"), "finished 2");
    await rig.failOver(FEW_IDS);
    assert.equal(await meaningOf(rig, "b"), "finished 2");
    for (const offset of [0, 1]) await retry(rig, { offset });
    const duplicate = await addJob(rig, "a");
    const jobs = await rig.consumers.jobs();
    assert.deepEqual([duplicate.duplicate, duplicate.offset], [true, 1]);
    assert.ok(await jobs.cancel(KEY, duplicate, CALLER));
    assert.equal(await meaningOf(rig, "a"), "waiting 0");
  }));

test("a redrive of more ids than fit rejects new ids until it has made progress", (t) =>
  withRig(async (rig) => {
    const { mock } = t.mock.method(JobRows.prototype, "add");
    await rig.failOver(FEW_IDS);
    for (let at = 0; at < 16; at++) {
      await addJob(rig, `old-${at}`);
      await die(rig);
    }
    await evictAll(rig);
    await rig.consumers.table?.redrive(KEY);
    await assert.rejects(addJob(rig, "new"), { details: { limit: "job_ids" } });
    const rows = mock.calls[0]?.this as JobRows;
    assert.deepEqual([rows.letters.isPaused, rows.get(keyOf("old-15"))], [true, undefined]);
    await assert.rejects(addJob(rig, "old-15"), { details: { limit: "job_ids" } });
    assert.equal(await holderOf(rig, "old-0"), 0);
    for (let count = 0; count < 33; count++) await finishOne(rig);
    for (let count = 0; count < 3; count++) await rig.pass(1_000);
    assert.equal(await holderOf(rig, "filler-17"), 33);
    assert.equal(await holderOf(rig, "new"), undefined);
  }));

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
      else await rig.replica.retention.removeBefore({ topic: DEAD_TOPIC, partition: 0 }, 1);
      assert.deepEqual([await holderOf(rig, "a"), await meaningOf(rig, "a")], [0, "active 0"]);
      assert.equal(await holderOf(rig, "waiting"), undefined);
      await rig.report(resultOf(lease));
      assert.equal(await holderOf(rig, "a"), undefined);
    }));
}

test("a redriven job keeps its id after compaction has removed its record", () =>
  withRig(async (rig) => {
    await rig.produce(["first"]);
    await finishOne(rig);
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
    // The first call has the letter read, which would restore the id even if it had been freed.
    assert.deepEqual([await holderOf(rig, "a"), await holderOf(rig, "a")], [1, 1]);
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
