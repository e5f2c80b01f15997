import assert from "node:assert/strict";
import { test } from "node:test";
import { send } from "../testing/delays.ts";
import {
  addJob,
  addJobs,
  die,
  finish,
  groupOf,
  holderOf,
  listAll,
  reportOf,
  statesOfIds,
} from "../testing/jobs.ts";
import { KEY, offsetsOf, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const QUEUE = { settings: { queue: true } };
const AUDIT = { ...KEY, group: "audit" };

/** Makes the Kafka groups have the offsets that are in `committed` at the time of asking. */
function withKafka(rig: Rig, committed: readonly number[]): Promise<void> {
  const loaded = (): Promise<void> => Promise.resolve();
  return rig.failOver({
    kafkaGroups: { loaded, behind: () => undefined, committedIn: () => committed },
  });
}

test("a hidden standby group holds the ids, and the first worker group takes them over", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 2);
    await addJob(rig, "later", { delayMs: 60_000 });
    await rig.failOver();
    const table = await rig.consumers.loaded();
    assert.deepEqual([[...table.names], table.namesReading(KEY.topic)], [[], []]);
    assert.deepEqual([await holderOf(rig, "a0"), await statesOfIds(rig, "a0")], [0, "waiting"]);
    await finish(rig, 1);
    await rig.failOver();
    assert.equal((await groupOf(rig)).context.groups.size, 1);
    assert.equal(await statesOfIds(rig, "a0", "a1", "later"), "finished waiting waiting");
    assert.deepEqual([await holderOf(rig, "a0"), await holderOf(rig, "a1")], [undefined, 1]);
  }));

test("a first group that starts at the end cancels the jobs before it", () =>
  withRig(async (rig) => {
    await addJob(rig, "a");
    await rig.work({ settings: { from: "end" } });
    assert.match(String((await reportOf(rig, { jobId: "a" })).error), /moved past the job/);
    assert.equal(await holderOf(rig, "a"), undefined);
  }));

test("without a worker group, an id ends once all Kafka groups have committed beyond it", () =>
  withRig(async (rig) => {
    const committed = [2, 0];
    await withKafka(rig, committed);
    await addJobs(rig, "a", 3);
    assert.equal(await holderOf(rig, "a0"), 0);
    committed[1] = 3;
    assert.deepEqual([await holderOf(rig, "a0"), await holderOf(rig, "a2")], [undefined, 2]);
    rig.clock.advance(1_000);
    await rig.consumers.settle();
    await withKafka(rig, []);
    assert.deepEqual([await holderOf(rig, "a1"), await holderOf(rig, "a2")], [undefined, 2]);
  }));

test("jobs that a Kafka group ends after it was moved back free their share", () =>
  withRig(async (rig) => {
    const committed = [100];
    await withKafka(rig, committed);
    const sweep = (): Promise<void> => {
      rig.clock.advance(1_000);
      return rig.consumers.settle();
    };
    await addJob(rig, "a");
    await sweep();
    committed[0] = 1;
    await addJob(rig, "b");
    committed[0] = 2;
    await sweep();
    committed.pop();
    assert.equal(await holderOf(rig, "b"), undefined);
  }));

test("beside a worker group, neither Kafka groups nor later groups hold an id", () =>
  withRig(async (rig) => {
    await withKafka(rig, [0]);
    await rig.work();
    await rig.work(AUDIT);
    await addJob(rig, "a");
    await finish(rig);
    assert.equal((await reportOf(rig, { jobId: "a" }, "audit")).state, "waiting");
    assert.equal(await holderOf(rig, "a"), undefined);
  }));

test("if the owner is deleted, each id takes the state that its job has in the next group", () =>
  withRig(async (rig) => {
    await rig.work(AUDIT);
    await addJobs(rig, "a", 4);
    await die(rig, 4, "audit");
    await finish(rig, 1);
    await rig.report(resultOf(await rig.leaseOne(), "fail", { delayMs: 60_000 }));
    const running = await rig.leaseOne();
    await rig.consumers.table?.delete(AUDIT);
    for (let count = 0; count < 2; count++) {
      assert.equal(
        await statesOfIds(rig, "a0", "a1", "a2", "a3"),
        "finished retrying active waiting",
      );
      await rig.failOver();
    }
    assert.equal(await holderOf(rig, "a1"), 1);
    await rig.report(resultOf(running));
    assert.deepEqual([await holderOf(rig, "a2"), await holderOf(rig, "a3")], [undefined, 3]);
  }));

test("if the only group is deleted, its delayed and unfinished ids stay held", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 2);
    const delayed = await addJob(rig, "later", { delayMs: 60_000 });
    await rig.report(resultOf(await rig.leaseOne(), "fail", { error: "no", delayMs: 60_000 }));
    await rig.consumers.table?.delete(KEY);
    await rig.failOver();
    assert.deepEqual([await holderOf(rig, "a0"), await holderOf(rig, "a1")], [0, 1]);
    assert.deepEqual(await addJob(rig, "later"), { ...delayed, duplicate: true });
    await send(rig, [{ id: delayed.id, cancel: true }]);
    await finish(rig);
    assert.equal(await statesOfIds(rig, "a0", "a1", "later"), "finished finished cancelled");
  }));

test("a queue's group takes the ids from an older group, which keeps its own states", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 3);
    await finish(rig, 1, "audit");
    await die(rig, 1, "audit");
    await rig.work(QUEUE);
    await rig.work({ group: "second", ...QUEUE });
    await rig.failOver();
    assert.deepEqual([await holderOf(rig, "a0"), await holderOf(rig, "a1")], [0, 1]);
    assert.equal((await reportOf(rig, { jobId: "a0" }, "audit")).state, "finished");
    assert.equal((await reportOf(rig, { jobId: "a1" }, "audit")).state, "dead");
    await finish(rig);
    assert.equal(await holderOf(rig, "a2"), undefined);
  }));

test("a queue's group takes the id of a job that an older group is retrying", () =>
  withRig(async (rig) => {
    await addJob(rig, "a");
    const failure = resultOf(await rig.leaseOne(AUDIT), "fail", { delayMs: 60_000 });
    await rig.work({ ...AUDIT, results: [failure] });
    await rig.work(QUEUE);
    await rig.failOver();
    assert.equal((await reportOf(rig, { offset: 0 }, "audit")).state, "retrying");
    assert.equal(await holderOf(rig, "a"), 0);
  }));

test("deleting a queue's group hides it, and its next worker continues where it was", () =>
  withRig(async (rig) => {
    await rig.work(QUEUE);
    await addJobs(rig, "a", 3);
    await finish(rig, 1);
    await die(rig);
    await rig.consumers.table?.change({ ...KEY, paused: true });
    await rig.consumers.table?.delete(KEY);
    await rig.failOver();
    const table = await rig.consumers.loaded();
    assert.deepEqual([[...table.names], table.summary(KEY)], [[], undefined]);
    await assert.rejects(table.delete(KEY), { code: "UNKNOWN_GROUP" });
    assert.deepEqual([await holderOf(rig, "a2"), await holderOf(rig, "a0")], [2, undefined]);
    assert.deepEqual(offsetsOf(await rig.lease(QUEUE)), [2, 3]);
    await rig.failOver();
    assert.deepEqual([rig.summary.deadRecords, (await listAll(rig, "dead")).length], [1, 1]);
  }));

test("a new group of a queue replaces a hidden one, and deleting one of two hides neither", () =>
  withRig(async (rig) => {
    const groupCount = async () => (await groupOf(rig)).context.groups.size;
    await rig.work({ group: "first", ...QUEUE });
    await addJob(rig, "a");
    await rig.consumers.table?.delete({ ...KEY, group: "first" });
    await rig.work(QUEUE);
    assert.deepEqual([await groupCount(), await holderOf(rig, "a")], [1, 0]);
    await rig.work({ group: "second", ...QUEUE });
    await rig.consumers.table?.delete({ ...KEY, group: "second" });
    assert.equal(await groupCount(), 1);
  }));

for (const [owner, holder, prepare] of [
  ["an abandoned group", undefined, (rig: Rig) => rig.work(AUDIT)],
  ["a queue's group", 0, (rig: Rig) => rig.work({ ...AUDIT, ...QUEUE })],
  [
    "a paused group",
    0,
    async (rig: Rig) => {
      await rig.work(AUDIT);
      await rig.consumers.table?.change({ ...AUDIT, paused: true });
    },
  ],
] as const) {
  test(`${owner} ${holder === undefined ? "loses" : "keeps"} an id that another group finished a day ago`, () =>
    withRig(async (rig) => {
      await prepare(rig);
      await addJob(rig, "nightly");
      await finish(rig);
      await rig.pass(23 * 3_600_000);
      assert.equal(await holderOf(rig, "nightly"), 0);
      await rig.pass(3_600_001);
      assert.equal(await holderOf(rig, "nightly"), holder);
    }));
}

test("a queue's group is really deleted while its topic has another one, which takes the ids", () =>
  withRig(async (rig) => {
    for (const group of [KEY.group, "audit", "second"]) {
      await rig.work({ group, settings: { queue: group !== "audit" } });
    }
    await addJob(rig, "a");
    await rig.consumers.table?.delete(KEY);
    assert.equal((await rig.consumers.jobs()).groupOf(KEY), undefined);
    await finish(rig, 1, "audit");
    assert.equal(await holderOf(rig, "a"), 0);
    await finish(rig, 1, "second");
    assert.equal(await holderOf(rig, "a"), undefined);
  }));

test("the owner holds an id in a partition that it has not read yet", () =>
  withRig(async (rig) => {
    await addJob(rig, "first");
    await finish(rig);
    await rig.replica.appends.changeTopic({ kind: "set", name: KEY.topic, partitions: 2 });
    const job = await addJob(rig, "a", { partition: 1 });
    await rig.failOver();
    assert.deepEqual(await addJob(rig, "a"), { ...job, duplicate: true });
    await finish(rig);
    assert.equal(await statesOfIds(rig, "a"), "finished");
  }));
