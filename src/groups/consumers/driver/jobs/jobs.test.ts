import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { JobReport, WorkOutcome } from "#base";
import { failureOf } from "#server/service";
import { later, send } from "../testing/delays.ts";
import { CALLER, listAll, statesOf } from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { jobChecksPerMs } from "./jobs.ts";

const JOBS = { topic: KEY.topic, partition: 0 };
const LETTERS = { topic: DEAD_TOPIC, partition: 0 };

async function reportOf(rig: Rig, offset: number): Promise<JobReport> {
  return (await rig.consumers.jobs()).stateOf(KEY, { offset }, CALLER);
}

/** Appends a job for each outcome, and ends it that way. */
async function handle(rig: Rig, ...outcomes: WorkOutcome[]): Promise<void> {
  for (const outcome of outcomes) {
    await rig.produce(["a"]);
    const lease = await rig.leaseOne();
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    await rig.report(resultOf(lease, outcome));
    await rig.until(() => rig.summary.lagRecords === 0);
  }
}

test("a job has its attempts, its error and the time of its next attempt", () =>
  withRig(async (rig) => {
    const at = { partition: 0, offset: 0 };
    assert.equal((await reportOf(rig, 0)).state, "unknown");
    await rig.produce(["a"]);
    assert.deepEqual(await reportOf(rig, 0), { ...at, state: "waiting" });
    await rig.report(resultOf(await rig.leaseOne(), "fail", { error: "busy", delayMs: 500 }));
    const nextAttemptAtMs = rig.clock.now() + 500;
    assert.deepEqual(await reportOf(rig, 0), {
      ...at,
      state: "retrying",
      attempts: 1,
      error: "busy",
      errorMessage: "busy",
      nextAttemptAtMs,
    });
    await rig.pass(500);
    const lease = await rig.leaseOne();
    assert.deepEqual(await reportOf(rig, 0), {
      ...at,
      state: "active",
      attempts: 2,
      error: "busy",
      errorMessage: "busy",
    });
    await rig.report(resultOf(lease, "reject", { error: "no mailbox" }));
    await rig.until(() => rig.summary.deadRecords === 1);
    assert.deepEqual(await reportOf(rig, 0), {
      ...at,
      state: "dead",
      attempts: 2,
      error: "no mailbox",
      errorMessage: "no mailbox",
      startedAtMs: nextAttemptAtMs - 500,
      endedAtMs: nextAttemptAtMs,
      letterOffset: 0,
    });
  }));

test("jobs keep their outcomes if their records and their dead letters are deleted", () =>
  withRig(async (rig) => {
    await handle(rig, "done", "reject", "done", "reject", "done");
    await rig.replica.retention.removeBefore(JOBS, 5);
    assert.equal(await statesOf(rig), "finished dead finished dead finished");
    await rig.replica.retention.removeBefore(LETTERS, 1);
    await rig.failOver();
    assert.equal(await statesOf(rig), "finished dead finished dead finished");
    await rig.deleteTopic(DEAD_TOPIC);
    await handle(rig, "reject");
    assert.equal(await statesOf(rig), "finished dead finished dead finished dead");
  }));

test("a wait ends with its job, its time, its signal or its leader", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b"]);
    const lease = await rig.leaseOne();
    const jobs = await rig.consumers.jobs();
    const waitFor = (offsets: number[], waitMs: number, signal?: AbortSignal) =>
      jobs.waitFor(
        KEY,
        offsets.map((offset) => ({ offset })),
        waitMs,
        { ...CALLER, signal },
      );
    const over = new AbortController();
    let ended: JobReport[] | undefined;
    void waitFor([0, 1], 9_000).then((reports) => (ended = reports));
    const timed = waitFor([1], 1_000);
    const cancelled = assert.rejects(waitFor([1], 9_000, over.signal), { code: "CANCELLED" });
    const deposed = assert.rejects(waitFor([1], 9_000), { code: "NOT_LEADER" });
    await rig.pass(0);
    await rig.report(resultOf(lease));
    await rig.until(() => ended !== undefined);
    assert.deepEqual(ended, [{ index: 0, state: "finished", partition: 0, offset: 0 }]);
    await rig.pass(1_000);
    assert.deepEqual(await timed, []);
    over.abort();
    await cancelled;
    await rig.failOver();
    await deposed;
  }));

for (const [title, count, pauseMs] of [
  ["a wait for few jobs ends with the commit, without a timer", jobChecksPerMs - 1, 0],
  ["a wait for many jobs is checked after a pause", jobChecksPerMs, 1],
] as const) {
  test(title, () =>
    withRig(async (rig) => {
      await rig.produce(Array.from({ length: count }, (_, at) => `key ${at}`));
      const lease = await rig.leaseOne();
      const jobs = await rig.consumers.jobs();
      const positions = Array.from({ length: count }, (_, offset) => ({ offset }));
      let hasEnded = false as boolean;
      void jobs.waitFor(KEY, positions, 9_000, CALLER).then(() => (hasEnded = true));
      await rig.pass(0);
      await rig.report(resultOf(lease));
      // The clock stands still during these turns, so no timer fires.
      for (let turn = 0; turn < 20; turn++) await nextTurn();
      assert.equal(hasEnded, pauseMs === 0);
      rig.clock.advance(pauseMs);
      await rig.until(() => hasEnded);
    }),
  );
}

test("deleting the topic of an awaited job fails no call on another topic", () =>
  withRig(async (rig) => {
    await rig.createTopic("other");
    await rig.produce(["a"]);
    await rig.work({ maxLeases: 0 });
    const jobs = await rig.consumers.jobs();
    const waited = assert.rejects(jobs.waitFor(KEY, [{ offset: 0 }], 9_000, CALLER));
    await rig.work({ topic: "other", group: "first", maxLeases: 0 });
    await rig.deleteTopic(KEY.topic);
    await rig.work({ topic: "other", group: "second", maxLeases: 0 });
    assert.equal(await rig.consumers.jobs(), jobs);
    await waited;
  }));

for (const hasGroup of [true, false]) {
  test(`a wait ${hasGroup ? "with" : "without"} a group fails once its topic is deleted on an idle leader`, () =>
    withRig(async (rig) => {
      await rig.produce(["a"]);
      if (hasGroup) await rig.work();
      await rig.failOver();
      const jobs = await rig.consumers.jobs();
      await rig.until(() => rig.consumers.activity([])?.isBusy === false);
      const { timerCount } = rig.clock;
      let code: unknown;
      jobs
        .waitFor(KEY, [{ offset: 0 }], 9_000, CALLER)
        .catch((caught: unknown) => (code = failureOf(caught).code));
      await rig.until(() => rig.clock.timerCount > timerCount);
      await rig.deleteTopic(KEY.topic);
      await rig.consumers.followTopic(KEY.topic);
      await rig.until(() => code !== undefined);
      assert.equal(code, "UNKNOWN_LOG");
    }));
}

test("workers hear of unfinished records that were deleted, but not of erased ones", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b"]);
    await rig.replica.eraser.eraseRecords(JOBS, { from: 0, to: 1 });
    const { leases, waits } = await rig.work({ maxLeases: 1 });
    assert.deepEqual([rig.summary.skippedRecords, waits], [1, undefined]);
    await rig.report(resultOf(leases[0] ?? assert.fail(), "release", { delayMs: 3_600_000 }));
    await rig.replica.retention.removeBefore(JOBS, 2);
    assert.equal((await rig.work({ maxLeases: 1 })).waits?.[0]?.reason, "records-deleted");
    assert.equal(await statesOf(rig), "unknown cancelled");
  }));

test("a job that a repeated lease omits is unknown at the next leader too", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b", "c"]);
    const poll = { settings: { order: "partition" }, runRecords: 3, requestId: "r" } as const;
    await rig.leaseOne(poll);
    await rig.replica.retention.removeBefore(JOBS, 1);
    const repeated = await rig.leaseOne(poll);
    await rig.failOver();
    await rig.report(resultOf(repeated, "done"));
    assert.equal(await statesOf(rig), "unknown finished finished");
  }));

test("a reset keeps the outcomes before it, and a job without a row that it skips is unknown", () =>
  withRig(async (rig) => {
    const resetTo = (offset: number) =>
      rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset }] });
    await handle(rig, "done", "reject");
    await rig.produce(["a"]);
    await resetTo(2);
    assert.equal(await statesOf(rig), "finished dead waiting");
    await resetTo(3);
    assert.equal(await statesOf(rig), "finished dead unknown");
  }));

test("a delayed job is followed to its record, or to its cancellation", () =>
  withRig(async (rig) => {
    const nextAttemptAtMs = rig.clock.now() + 1_000;
    const changes = [{ jobId: "a" }, { jobId: "b" }, {}].map((id) =>
      later("x", { delayMs: 1_000, ...id }),
    );
    const [first = assert.fail(), , plain = assert.fail()] = await send(rig, changes);
    const jobs = await rig.consumers.jobs();
    assert.deepEqual(await jobs.stateOf(KEY, { jobId: "a" }, CALLER), {
      state: "waiting",
      partition: 0,
      offset: 0,
      noPosition: true,
      jobId: "a",
      nextAttemptAtMs,
    });
    const listed = await listAll(rig, "waiting", { limit: 2 });
    assert.deepEqual(
      listed.map(({ status }) => status.jobId),
      ["a", "b", undefined],
    );
    const ended: string[] = [];
    for (const job of [first, { jobId: "b" }, plain]) {
      void jobs
        .waitFor(KEY, [job], 9_000, CALLER)
        .then(([found]) => ended.push(`${found?.jobId} ${found?.state}`));
    }
    for (const job of [{ jobId: "b" }, plain]) {
      assert.deepEqual(
        [await jobs.cancel(KEY, job, CALLER), await jobs.cancel(KEY, job, CALLER)],
        [true, false],
      );
    }
    await rig.until(() => ended.length === 2);
    await rig.pass(1_000);
    await rig.report(resultOf(await rig.leaseOne({ waitMs: 1_000 })));
    await rig.until(() => ended.length === 3);
    assert.deepEqual(ended.sort(), ["a finished", "b cancelled", "undefined cancelled"]);
    const reuse = async () => (await send(rig, [later("y", { jobId: "a" })]))[0]?.duplicate;
    assert.deepEqual([await reuse(), await reuse()], [false, true]);
    assert.equal(await jobs.cancel(KEY, first, CALLER), false);
    assert.equal(await jobs.cancel(KEY, { jobId: "a" }, CALLER), true);
    assert.deepEqual([await reuse(), (await reportOf(rig, 1)).jobId], [false, "a"]);
  }));
