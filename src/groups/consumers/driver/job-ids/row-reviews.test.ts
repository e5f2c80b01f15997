import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Deferred } from "#base";
import * as driverLimits from "../limits.ts";
import { later, send } from "../testing/delays.ts";
import { addJob, CALLER, die } from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { GroupEndings } from "./group-endings.ts";
import { JobRoom } from "./job-room.ts";
import { JobRows } from "./job-rows.ts";
import * as limits from "./limits.ts";
import { RedrivenLetters } from "./redriven-letters.ts";

const withRoomFor = (jobIdsMax: number) => ({ delayLimits: { ...driverLimits.delays, jobIdsMax } });

async function statesOf(rig: Rig, ...ids: string[]): Promise<string> {
  const jobs = await rig.consumers.jobs();
  const reports = await Promise.all(ids.map((jobId) => jobs.stateOf(KEY, { jobId }, CALLER)));
  return reports.map(({ state }) => state).join(" ");
}

function addMany(rig: Rig, prefix: string, length: number) {
  return send(
    rig,
    Array.from({ length }, (_, at) => later("job", { jobId: `${prefix}${at}` })),
  );
}

/** Adds and finishes jobs, and lets a sweep notice that. */
async function run(rig: Rig, prefix: string, count: number): Promise<void> {
  await addMany(rig, prefix, count);
  const leases = await rig.lease({ maxLeases: count, waitMs: 30_000 });
  await rig.report(...leases.map((lease) => resultOf(lease)));
  await sweep(rig);
}

async function sweep(rig: Rig, ms = 0): Promise<void> {
  await rig.pass(ms);
  for (let count = 0; count < 3; count++) await rig.pass(driverLimits.consumerSweepMs);
}

test("an id finds its dead job for as long as that can be redriven", () =>
  withRig(async (rig) => {
    await addMany(rig, "dead", 3);
    await die(rig, 3);
    await run(rig, "done", 1);
    await rig.replica.retention.removeBefore({ topic: KEY.topic, partition: 0 }, 4);
    await sweep(rig, limits.endedRowMs);
    assert.equal(await statesOf(rig, "done0"), "unknown");
    await rig.failOver();
    await sweep(rig);
    await sweep(rig, 2 * limits.endedRowMs);
    assert.equal(await statesOf(rig, "dead0", "dead1", "dead2"), "dead dead dead");

    await rig.replica.retention.removeBefore({ topic: DEAD_TOPIC, partition: 0 }, 1);
    await rig.consumers.table?.change({ ...KEY, discard: [{ from: 1, to: 2 }] });
    await sweep(rig);
    await sweep(rig, limits.endedRowMs - 10_000);
    assert.equal(await statesOf(rig, "dead0", "dead1", "dead2"), "unknown dead dead");
    await sweep(rig, 10_000);
    assert.equal(await statesOf(rig, "dead1", "dead2"), "unknown dead");
  }));

test("dead ids are evicted last, in the order of their deaths", () =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(16));
    await addMany(rig, "old", 2);
    await die(rig, 2);
    for (const prefix of "abc") await run(rig, prefix, 10);
    assert.equal(await statesOf(rig, "old0", "old1", "a9", "c0"), "dead dead unknown finished");
    for (const [prefix, count] of Object.entries({ x: 10, y: 5 })) {
      await addMany(rig, prefix, count);
      await die(rig, count);
      await sweep(rig);
    }
    assert.equal(await statesOf(rig, "c9", "old0", "old1", "x0"), "unknown unknown dead dead");
  }));

test("the finished ids of another topic are evicted before dead ids", () =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(16));
    await addMany(rig, "dead", 8);
    await die(rig, 8);
    await sweep(rig);
    const topic = "other";
    for (let at = 0; at < 12; at++) {
      await send(rig, [later("job", { jobId: `${at}` })], at % 2 === 0 ? topic : "third");
      const fields = { topic: at % 2 === 0 ? topic : "third" };
      const lease = await rig.leaseOne({ ...fields, waitMs: 30_000 });
      await rig.work({ ...fields, results: [resultOf(lease)] });
      await sweep(rig);
    }
    assert.equal(await statesOf(rig, "dead0"), "dead");
  }));

test("a new leader evicts ids in the order in which their jobs ended", () =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(128));
    await addJob(rig, "slow");
    const slow = await rig.leaseOne({ waitMs: 30_000 });
    for (const prefix of "abc") await run(rig, prefix, 40);
    await rig.report(resultOf(slow));
    await rig.pass(0);
    await rig.failOver(withRoomFor(128));
    await sweep(rig);
    await run(rig, "d", 47);
    assert.equal(await statesOf(rig, "a0", "a39"), "unknown unknown");
    assert.equal(await statesOf(rig, "b0", "c39", "slow"), "finished finished finished");
  }));

test("jobs that end in order are not written again", (t) =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(128));
    const { mock } = t.mock.method(JobRows.prototype, "add");
    for (const prefix of "abc") await run(rig, prefix, 40);
    assert.equal(mock.callCount(), 120);
  }));

test("one sweep notices all ended jobs, even if that takes many turns", (t) =>
  withRig(async (rig) => {
    const { mock } = t.mock.method(JobRows.prototype, "add");
    await rig.work();
    await addMany(rig, "a", 200);
    const rows = mock.calls[0]?.this as JobRows;
    await rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset: 200 }] });
    const startMs = rig.clock.monotonic() + driverLimits.consumerSweepMs;
    const reviews = t.mock.method(rows.endings, "of");
    t.mock.method(rig.clock, "monotonic", () => startMs + reviews.mock.callCount());
    await rig.pass(0);
    await rig.until(() => rows.idCount === 0);
  }));

test("while jobs keep dying in a full table, the oldest dead ids give way", (t) =>
  withRig(async (rig) => {
    await rig.failOver(withRoomFor(16));
    await addMany(rig, "old", 14);
    await die(rig, 14);
    await sweep(rig);
    const reading = t.mock.method(
      GroupEndings.prototype,
      "readLetters",
      () => new Deferred().promise,
    );
    for (const prefix of "ab") {
      await addMany(rig, prefix, 3);
      await die(rig, 3);
    }
    await addMany(rig, "waiting", 8);
    await sweep(rig);
    assert.ok(reading.mock.callCount() > 0, "the new deaths are not sorted yet");
    assert.equal(await statesOf(rig, "old0", "old13", "a0"), "unknown dead dead");
  }));

/** Deletes the topic, which the leader notices only at its next sweep. Returns the topic's rows. */
async function deleteAfter(t: TestContext, rig: Rig, prepare: () => Promise<unknown>) {
  const { mock } = t.mock.method(JobRows.prototype, "add");
  await prepare();
  await rig.deleteTopic(KEY.topic);
  return mock.calls[0]?.this as JobRows;
}

test("sorting ends if the topic is deleted while its dead letters are read", (t) =>
  withRig(async (rig) => {
    const read = new Deferred<boolean>();
    const reading = t.mock.method(GroupEndings.prototype, "readLetters", () => read.promise);
    const rows = await deleteAfter(t, rig, async () => {
      await addJob(rig, "a");
      await die(rig);
      await sweep(rig);
    });
    assert.equal(reading.mock.callCount(), 1);
    const reviews = t.mock.method(rows.endings, "of");
    read.resolve(true);
    await rows.reviews.sort();
    assert.equal(reviews.mock.callCount(), 0);
  }));

test("catching up ends if the topic is deleted between two turns", (t) =>
  withRig(async (rig) => {
    const rows = await deleteAfter(t, rig, async () => {
      await addJob(rig, "a");
      await rig.leaseOne({ waitMs: 30_000 });
      await sweep(rig);
    });
    const reviews = t.mock.method(rows.endings, "of");
    await rows.reviews.catchUp();
    assert.equal(reviews.mock.callCount(), 0);
  }));

test("a commit or a manual clock's step reviews no rows of a topic that was deleted meanwhile", (t) =>
  withRig(async (rig) => {
    const { mock } = t.mock.method(JobRoom.prototype, "enter");
    const read = new Deferred<void>();
    let step: Promise<void> | undefined;
    const rows = await deleteAfter(t, rig, async () => {
      await addJob(rig, "a");
      await rig.leaseOne({ waitMs: 30_000 });
      await sweep(rig);
      const pending = t.mock.method(RedrivenLetters.prototype, "pending", () => read.promise);
      step = rig.consumers.noteEndedJobs(rig.clock.now());
      await rig.until(() => pending.mock.callCount() > 0);
    });
    const overtaken = t.mock.method(rows.reviews, "reviewOvertaken");
    const { this: room, arguments: entered } = mock.calls[0] ?? assert.fail();
    (room as JobRoom).committed([{ topicId: entered[1].source.id }]);
    assert.equal(overtaken.mock.callCount(), 0);
    const reviews = t.mock.method(rows.endings, "of");
    read.resolve();
    await step;
    assert.equal(reviews.mock.callCount(), 0);
  }));
