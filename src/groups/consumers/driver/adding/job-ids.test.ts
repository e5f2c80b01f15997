import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { JOB_ID_HEADER, JOB_ROWS_PARTITION, ProglogError } from "#base";
import type { ScheduleChange, ScheduleResult } from "#base";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { findPartition } from "#server/service";
import * as driverLimits from "../limits.ts";
import { later, released, send, SMALL, storeOf } from "../testing/delays.ts";
import { bytes, headersOf, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobEndings } from "../job-ids/job-endings.ts";
import { JobRoom } from "../job-ids/job-room.ts";
import { JobRows } from "../job-ids/job-rows.ts";
import * as limits from "../job-ids/limits.ts";
import { RowReviews } from "../job-ids/row-reviews.ts";

/** One topic's share is 14 ids. */
const FEW_IDS = { delayLimits: { ...driverLimits.delays, jobIdsMax: 16 } };
const FULL = { code: "RESOURCE_EXHAUSTED", details: { limit: "job_ids" } };
const CALLER = { subject: "", mayReadLetters: () => true, rejection: () => undefined };
const ORDERS = { topic: "orders", partition: 0 };

async function add(rig: Rig, fields: ScheduleChange, topic?: string): Promise<ScheduleResult> {
  const [result] = await send(rig, [later("job", fields)], topic);
  return result as ScheduleResult;
}

function addMany(rig: Rig, prefix: string, length: number): Promise<ScheduleResult[]> {
  return send(
    rig,
    Array.from({ length }, (_, at) => later("job", { jobId: `${prefix}${at}`, callToken: "t" })),
  );
}

async function isHeld(rig: Rig, jobId: string): Promise<boolean> {
  return (await add(rig, { jobId })).duplicate;
}

async function finish(rig: Rig, group: string = KEY.group): Promise<void> {
  const leases = await rig.lease({ group, maxLeases: 100, waitMs: 30_000 });
  await rig.work({ group, results: leases.map((lease) => resultOf(lease)) });
}

async function stateOf(rig: Rig, job: ScheduleResult | { jobId: string }): Promise<string> {
  return (await (await rig.consumers.jobs()).stateOf(KEY, job, CALLER)).state;
}

/** Makes the clock a manual one, and announces its next step as a test server does. */
function stepManualClock(rig: Rig, ms = 1): Promise<void> {
  Object.assign(rig.clock, { isManual: true });
  return rig.consumers.noteEndedJobs(rig.clock.now() + ms);
}

async function addBacklog(rig: Rig, count: number): Promise<void> {
  for (let at = 0; at < count; at += 256) await addMany(rig, `${at}-`, 256);
}

async function storedRows(rig: Rig): Promise<number> {
  const keys = new Set<string>();
  for (const { key, value } of await rig.read(storeOf(rig).topic, JOB_ROWS_PARTITION)) {
    if (key?.length === 16) keys[value === null ? "delete" : "add"](key.join());
  }
  return keys.size;
}

test("an id is held until every group has ended its job, also on a new leader", () =>
  withRig(async (rig) => {
    await rig.produce(["plain"]);
    const change = { jobId: "a", record: { key: bytes("k"), value: null } };
    const [[first, second], third] = await Promise.all([
      send(rig, [change, change]),
      add(rig, change),
    ]);
    assert.deepEqual([first?.offset, first?.duplicate], [1, false]);
    await rig.failOver();
    for (const each of [second, third, await add(rig, change)]) {
      assert.deepEqual(each, { ...first, duplicate: true });
    }
    const [, record = assert.fail()] = await rig.read("orders");
    assert.deepEqual(
      [headersOf(record), record.timestampMs],
      [{ [JOB_ID_HEADER]: "a" }, first?.timestampMs],
    );
    const leases = await rig.lease({ group: "audit", waitMs: 30_000 });
    await finish(rig);
    assert.equal(await isHeld(rig, "a"), true);
    await rig.work({ group: "audit", results: leases.map((lease) => resultOf(lease)) });
    assert.equal((await add(rig, change)).offset, 2);
  }));

test("a row has the right offset if another append overtakes its entry", (t) =>
  withRig(async (rig) => {
    await add(rig, { jobId: "first" });
    const appendAll = rig.topics.appendAll.bind(rig.topics);
    const overtaken: typeof appendAll = async (...call) => {
      await rig.produce(["plain"]);
      return appendAll(...call);
    };
    t.mock.method(rig.topics, "appendAll", overtaken, { times: 1 });
    await add(rig, { jobId: "a" });
    await rig.failOver();
    assert.equal((await add(rig, { jobId: "a" })).offset, 2);
  }));

test("a Kafka group holds an id until it commits a later offset", () =>
  withRig(async (rig) => {
    let committed = 0;
    const behind = (_: unknown, offset: number) => (committed < offset ? "kafka" : undefined);
    await rig.failOver({ kafkaGroups: { loaded: () => Promise.resolve(), behind } });
    await add(rig, { jobId: "a" });
    assert.equal(await isHeld(rig, "a"), true);
    committed = 1;
    assert.equal(await isHeld(rig, "a"), false);
  }));

test("without groups, an id lasts until retention or compaction removes its record", () =>
  withRig(async (rig) => {
    await add(rig, { jobId: "a" });
    await rig.replica.retention.removeBefore(ORDERS, 1);
    const record = { key: bytes("k"), value: bytes("v") };
    assert.equal((await add(rig, { jobId: "a", record })).duplicate, false);
    await add(rig, { jobId: "b", record });
    await rig.replica.appends.changeTopic({
      kind: "set",
      name: "orders",
      settings: COMPACT_AT_ONCE,
    });
    await compactWhole(rig.replica, "orders");
    assert.deepEqual([await isHeld(rig, "a"), await isHeld(rig, "b")], [false, true]);
  }));

test("a dead job frees its id, and holds it again while it is redriven", () =>
  withRig(async (rig) => {
    await addMany(rig, "a", 2);
    await rig.report(
      ...(await rig.lease({ waitMs: 30_000 })).map((lease) => resultOf(lease, "reject")),
    );
    await rig.until(() => rig.summary.deadRecords === 2);
    assert.equal(await isHeld(rig, "a0"), false);
    await rig.consumers.table?.redrive(KEY);
    await rig.failOver();
    assert.equal(await isHeld(rig, "a1"), true);
  }));

test("a retry finds its own job after that has finished and the id was reused", () =>
  withRig(async (rig) => {
    const call = { jobId: "a", callToken: "mine" };
    const first = await add(rig, call);
    await finish(rig);
    assert.deepEqual(await add(rig, call), first);
    assert.equal((await add(rig, { jobId: "a", callToken: "other" })).offset, 1);
    await finish(rig);
    await rig.failOver();
    assert.deepEqual(await add(rig, call), first);
  }));

test("a retry fails if its job may have been forgotten", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await addMany(rig, "a", 14);
    await finish(rig);
    await addMany(rig, "b", 10);
    await rig.pass(10_000);
    await rig.failOver(FEW_IDS);
    const retry = (jobId: string, retryAgeMs: number) =>
      rig.consumers.schedule(
        { topic: "orders", retryAgeMs, changes: [later("job", { jobId, callToken: "t" })] },
        CALLER,
      );
    await assert.rejects(retry("a0", 10_000), { code: "UNAVAILABLE", retryable: false });
    assert.equal((await retry("a13", 10_000))[0]?.offset, 13);
    assert.equal((await retry("new", 1_000))[0]?.offset, 24);
  }));

test("a full topic rejects only its own new ids, and ended ids give way", (t) =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await addMany(rig, "a", 14);
    await assert.rejects(add(rig, { jobId: "more" }), FULL);
    const searches = t.mock.method(JobRoom.prototype, "make");
    assert.deepEqual([await isHeld(rig, "a0"), searches.mock.callCount()], [true, 0]);
    await add(rig, { jobId: "a" }, "other");
    for (const prefix of ["b", "c", "d"]) {
      await finish(rig);
      await addMany(rig, prefix, 13);
    }
    await rig.pass(1);
    assert.equal(await storedRows(rig), 15);
    await finish(rig);
    for (const jobId of "bcde") await add(rig, { jobId }, "other");
    assert.equal((await add(rig, { jobId: "a" }, "other")).duplicate, true);
  }));

test("delays beyond the limit of ids are released, and evict no unfinished id", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await addMany(rig, "a", 14);
    const jobs = await send(
      rig,
      Array.from({ length: 40 }, () => later("job", { delayMs: 5 })),
    );
    rig.clock.advance(5);
    await released(rig, 54);
    await rig.pass(1);
    assert.deepEqual([await storedRows(rig), await isHeld(rig, "a0")], [16, true]);
    const states = await Promise.all(jobs.map((job) => stateOf(rig, job)));
    assert.deepEqual([states[0], states[39]], ["unknown", "waiting"]);
  }));

test("an ended id is remembered for a day, and a reset revives it", () =>
  withRig(async (rig) => {
    await addMany(rig, "a", 2);
    await rig.pass(2 * limits.endedRowMs);
    await finish(rig);
    await rig.pass(1_000);
    await rig.pass(limits.endedRowMs - 2_000);
    assert.equal(await stateOf(rig, { jobId: "a0" }), "finished");
    await rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset: 1 }] });
    await rig.pass(4_000);
    assert.deepEqual(
      [await stateOf(rig, { jobId: "a0" }), await isHeld(rig, "a1")],
      ["unknown", true],
    );
  }));

test("a step of a manual clock reviews neither delayed nor ended jobs", (t) =>
  withRig(async (rig) => {
    await addMany(rig, "ended", 5);
    await finish(rig);
    await stepManualClock(rig);
    await add(rig, { jobId: "delayed", delayMs: 60_000 });
    await addMany(rig, "waiting", 2);
    const reviews = t.mock.method(JobEndings.prototype, "of");
    await stepManualClock(rig);
    assert.equal(reviews.mock.callCount(), 2);
  }));

test("a step of a manual clock notes the end of a job in a topic without ids", (t) =>
  withRig(async (rig) => {
    await add(rig, { delayMs: 5 });
    await rig.pass(5);
    await finish(rig);
    const reviews = t.mock.method(JobEndings.prototype, "of");
    await stepManualClock(rig);
    assert.deepEqual(
      reviews.mock.calls.map(({ result }) => result),
      ["ended"],
    );
  }));

/** Takes steps of a manual clock, and returns for each whether it reviewed all jobs. */
async function fullReviews(t: TestContext, rig: Rig, stepsMs: number[]): Promise<boolean[]> {
  const { mock } = t.mock.method(RowReviews.prototype, "reviewOldest");
  const results: boolean[] = [];
  for (const ms of stepsMs) {
    await stepManualClock(rig, ms);
    results.push(mock.calls.at(-1)?.arguments[0] === Infinity);
  }
  mock.restore();
  return results;
}

test("a manual clock reviews a large backlog of all topics only every few steps", (t) =>
  withRig(async (rig) => {
    await addBacklog(rig, limits.reviewsPerManualStep);
    assert.deepEqual(await fullReviews(t, rig, [1, 1]), [true, true]);
    await add(rig, { jobId: "one more" }, "other");
    assert.deepEqual(await fullReviews(t, rig, [1, 1, 1, 1]), [false, true, false, true]);
  }));

test("a manual clock reviews a large backlog before its steps add up to more than an hour", (t) =>
  withRig(async (rig) => {
    await addBacklog(rig, 3 * limits.reviewsPerManualStep);
    const hourMs = limits.partlyReviewedMsMax;
    assert.deepEqual(await fullReviews(t, rig, [hourMs + 1, hourMs]), [true, false]);
    await rig.pass(hourMs);
    assert.deepEqual(await fullReviews(t, rig, [1]), [true]);
  }));

test("each step of a manual clock notes the ends of a backlog's oldest jobs, however slowly", (t) =>
  withRig(async (rig) => {
    await addBacklog(rig, 2 * limits.reviewsPerManualStep);
    const leases = await rig.lease({ maxLeases: 100 });
    await rig.work({ results: leases.map((lease) => resultOf(lease)) });
    const reviews = t.mock.method(JobEndings.prototype, "of");
    let nowMs = rig.clock.monotonic();
    const slow = t.mock.method(rig.clock, "monotonic", () => (nowMs += limits.reviewMsMax));
    await stepManualClock(rig);
    slow.mock.restore();
    const endings = reviews.mock.calls.map(({ result }) => result);
    assert.deepEqual(endings, [
      ...Array<string>(100).fill("ended"),
      ...Array<string>(limits.manualStepMissesMax).fill("unfinished"),
    ]);
  }));

test("with a manual clock, one sweep removes all expired rows, even if that takes several entries", (t) =>
  withRig(async (rig) => {
    const count = 3 * limits.removedRowsPerStep;
    await addBacklog(rig, count);
    for (let left = count; left > 0; left -= 100) await finish(rig);
    await stepManualClock(rig, limits.endedRowMs);
    rig.clock.advance(limits.endedRowMs);
    // As on a slow machine, an entry has time for only one step of removals.
    const { mock } = t.mock.method(JobRows.prototype, "expired");
    const startMs = rig.clock.monotonic();
    t.mock.method(rig.clock, "monotonic", () => startMs + mock.callCount() * limits.reviewMsMax);
    rig.consumers.followClock();
    await rig.until(() => rig.consumers.activity([])?.isBusy === false);
    assert.equal(await storedRows(rig), 0);
    const removals = mock.calls.map(({ result }) => result?.length);
    assert.deepEqual(removals, [count / 3, count / 3, count / 3, 0]);
  }));

test("a job that a reset has just revived is not evicted", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await addMany(rig, "a", 10);
    await finish(rig);
    await rig.pass(1_000);
    await rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset: 0 }] });
    await addMany(rig, "b", 10);
    assert.equal(await isHeld(rig, "a0"), true);
  }));

test("a delayed job holds its id, and its result outlasts a reschedule and the id's reuse", () =>
  withRig(async (rig) => {
    const first = await add(rig, { jobId: "a", delayMs: 10 });
    assert.deepEqual(await add(rig, { jobId: "a" }), { ...first, duplicate: true });
    await rig.consumers.reschedule("orders", { id: first.id, delayMs: 50 }, CALLER);
    await rig.failOver();
    assert.deepEqual([await stateOf(rig, first), await isHeld(rig, "a")], ["waiting", true]);
    rig.clock.advance(50);
    await released(rig, 1);
    assert.equal((await add(rig, { jobId: "a" })).offset, 0);
    await finish(rig);
    await add(rig, { jobId: "a", delayMs: 10 });
    assert.deepEqual(
      [await stateOf(rig, first), await stateOf(rig, { jobId: "a" })],
      ["finished", "waiting"],
    );
  }));

test("each way to remove a delayed job frees its id, and makes it cancelled", () =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    await send(
      rig,
      Array.from({ length: 20 }, () => later("earlier", { delayMs: 5 })),
    );
    const removals: ((job: ScheduleResult) => Promise<unknown>)[] = [
      ({ id }) => send(rig, [{ id, cancel: true }]),
      ({ id }) => add(rig, { id, delayMs: 10 }),
      ({ id }) => rig.consumers.tryCancel("orders", id, CALLER),
      async (job) => (await rig.consumers.jobs()).cancel(KEY, job, CALLER),
    ];
    for (const jobId of ["a", undefined]) {
      for (const remove of removals) {
        const job = await add(rig, { jobId, delayMs: 10 });
        assert.deepEqual([job.duplicate, await stateOf(rig, job)], [false, "waiting"]);
        await remove(job);
        assert.equal(await stateOf(rig, job), "cancelled");
      }
    }
  }));

test("a dedupeId returns its first job, even if that was itself a duplicate by jobId", () =>
  withRig(async (rig) => {
    await add(rig, { jobId: "a" });
    const changes = [
      { dedupeId: "x" },
      { dedupeId: "y", delayMs: 5 },
      { dedupeId: "z", jobId: "a" },
    ].map((each) => later("job", each));
    const firsts = await send(rig, changes);
    rig.clock.advance(5);
    await released(rig, 3);
    await finish(rig);
    await rig.failOver();
    assert.deepEqual(
      await send(rig, changes),
      firsts.map((each) => ({ ...each, duplicate: true })),
    );
    for (const job of firsts) assert.equal(await stateOf(rig, job), "finished");
  }));

test("the outputs of one result claim an id once, and a copied header claims nothing", () =>
  withRig(async (rig) => {
    await rig.produce(["input"]);
    const record = { value: null, headers: [{ key: JOB_ID_HEADER, value: bytes("copied") }] };
    const output = { topic: "orders", record, delay: { jobId: "a" } };
    const outputs = [output, output, { topic: "orders", record }];
    assert.deepEqual(await rig.report(resultOf(await rig.leaseOne(), "done", { outputs })), []);
    const records = await rig.read("orders");
    assert.deepEqual(
      records.map(({ headers }) => headers.length),
      [0, 1, 1],
    );
    assert.deepEqual([await isHeld(rig, "a"), await isHeld(rig, "copied")], [true, false]);
  }));

test("erasure frees an id at once, and removes its row", () =>
  withRig(async (rig) => {
    await add(rig, { jobId: "now" });
    const jobs = await send(
      rig,
      ["later", "again", undefined].map((jobId) => later("job", { jobId, delayMs: 60_000 })),
    );
    await rig.replica.eraser.eraseRecords(findPartition(rig.topics, ORDERS), { from: 0, to: 1 });
    await rig.replica.eraser.eraseRecords(storeOf(rig), { from: 0, to: 3 });
    assert.equal(await isHeld(rig, "again"), false);
    for (const job of [...jobs, { jobId: "now" }]) assert.equal(await stateOf(rig, job), "unknown");
    await rig.pass(1_000);
    assert.equal(await storedRows(rig), 1);
  }));

test("erasure also removes the id of a job that was cancelled during its delay", () =>
  withRig(async (rig) => {
    const { id } = await add(rig, { jobId: "later", delayMs: 60_000 });
    await send(rig, [{ id, cancel: true }]);
    assert.equal(await stateOf(rig, { jobId: "later" }), "cancelled");
    await rig.replica.eraser.eraseRecords(storeOf(rig), { from: 0, to: 1 });
    assert.equal(await stateOf(rig, { jobId: "later" }), "unknown");
    await rig.pass(1_000);
    assert.equal(await storedRows(rig), 0);
  }));

test("clearing, and recreating the topic, forget all ids", () =>
  withRig(async (rig) => {
    await addMany(rig, "a", 2);
    await add(rig, { jobId: "later", delayMs: 5 });
    await rig.consumers.clear();
    assert.deepEqual([await storedRows(rig), await isHeld(rig, "a0")], [0, false]);
    const old = await add(rig, { delayMs: 5 });
    await rig.deleteTopic("orders");
    assert.deepEqual([await isHeld(rig, "a0"), await stateOf(rig, old)], [false, "unknown"]);
  }));

test("if the partition for job rows cannot be added, only jobId is rejected", () =>
  withRig(async (rig) => {
    const full = new ProglogError("RESOURCE_EXHAUSTED", "too many partitions");
    await rig.failOver({
      changeTopic: (change) =>
        change.kind === "set"
          ? Promise.reject(full)
          : rig.replica.appends.changeTopic({ ...change, isOfServer: true }),
    });
    await assert.rejects(add(rig, { jobId: "a" }), /too many partitions/);
    const job = await add(rig, { delayMs: 5, dedupeId: "x" });
    assert.equal(job.receipt, undefined);
    await rig.failOver();
    assert.equal(await isHeld(rig, "a"), false);
    assert.deepEqual(await add(rig, { dedupeId: "x" }), { ...job, duplicate: true });
    rig.clock.advance(5);
    await released(rig, 2);
  }));
