import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { JOB_CANCELLED, PRIORITY_PARTITIONS } from "#base";
import type { JobReport, Lease, WorkOutcome } from "#base";
import { transitions } from "#groups/consumers/core";
import { PartitionRecords } from "../partition-records.ts";
import { later, send } from "../testing/delays.ts";
import {
  addJob,
  addJobs,
  CALLER,
  cancelId,
  groupOf,
  idsOf,
  leaseJobs,
  openQueue,
  reportOf,
  statesOf,
  statesOfIds,
} from "../testing/jobs.ts";
import { bytes, KEY, offsetsOf, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const KEYED = { record: { key: bytes("k"), value: bytes("job") } };

async function reasonFor(
  rig: Rig,
  lease: Lease,
  outcome: WorkOutcome,
): Promise<string | undefined> {
  const outputs = outcome === "done" ? [{ topic: KEY.topic, record: { value: null } }] : [];
  const { refused } = await rig.work({ results: [resultOf(lease, outcome, { outputs })] });
  return refused[0]?.error.details["reason"];
}

describe("a running job that is cancelled", () => {
  for (const tenant of [undefined, "a"]) {
    for (const outcome of ["done", "fail", "reject", "release"] as const) {
      test(`keeps its id and key until "${outcome}", ${tenant ? "with" : "without"} a tenant`, () =>
        withRig(async (rig) => {
          await openQueue(rig);
          await addJobs(rig, "job", 2, { tenant, ...KEYED });
          const [lease = assert.fail()] = await leaseJobs(rig, 9);
          assert.ok(await cancelId(rig, "job0"));
          await rig.failOver();
          assert.equal(await reasonFor(rig, lease, "extend"), JOB_CANCELLED);
          assert.equal(await statesOfIds(rig, "job0"), "active");
          assert.ok((await addJob(rig, "job0")).duplicate);
          assert.equal(idsOf(await leaseJobs(rig, 9)), "");

          assert.equal(await reasonFor(rig, lease, outcome), JOB_CANCELLED);
          assert.equal(await statesOf(rig), "cancelled waiting");
          assert.equal((await reportOf(rig, { offset: 0 })).attempts, 1);
          assert.equal(await reasonFor(rig, lease, "done"), JOB_CANCELLED, "a repeated call");
          assert.equal(idsOf(await leaseJobs(rig, 9)), "job1");
        }));
    }
  }

  test("ends when its lease expires, which a renewal does not delay", () =>
    withRig(async (rig) => {
      await rig.produce(["plain"]);
      const lease = await rig.leaseOne({ settings: { leaseMs: 1_000 } });
      assert.ok(await (await rig.consumers.jobs()).cancel(KEY, { offset: 0 }, CALLER));
      await rig.pass(900);
      await rig.report(resultOf(lease, "extend"));
      rig.clock.advance(100);
      assert.deepEqual(await rig.lease(), []);
      assert.equal(await statesOf(rig), "cancelled");
      assert.equal((await groupOf(rig)).rowCount, 0);
    }));

  test("stays cancelled if a later result of its run covers it", () =>
    withRig(async (rig) => {
      await openQueue(rig);
      await addJobs(rig, "job", 3, KEYED);
      const [run = assert.fail()] = await leaseJobs(rig, 1, {}, { runRecords: 3 });
      assert.ok(await cancelId(rig, "job1"));
      await rig.report(resultOf(run));
      assert.equal(await statesOf(rig), "finished cancelled finished");
      assert.deepEqual((await groupOf(rig)).totals, {
        finished: 2,
        dead: 0,
        cancelled: 1,
        unreported: 0,
      });
    }));

  test("is not leased again if its run ends before it", () =>
    withRig(async (rig) => {
      await addJobs(rig, "job", 3, KEYED);
      const run = await rig.leaseOne({ runRecords: 3 });
      assert.ok(await cancelId(rig, "job1"));
      const results = [resultOf(run, "release", { offset: 0 })];
      assert.deepEqual(offsetsOf(await rig.lease({ results, runRecords: 3 })), [0, 2]);
      assert.equal(await statesOf(rig), "active cancelled active");
    }));

  test("gets no dead letter if an operator skips it", () =>
    withRig(async (rig) => {
      await addJob(rig, "job");
      await rig.leaseOne();
      assert.ok(await cancelId(rig, "job"));
      await (await rig.consumers.loaded()).skip(KEY, { topic: KEY.topic, partition: 0, offset: 0 });
      await rig.pass(0);
      assert.equal(await statesOf(rig), "cancelled");
    }));

  test("is not changed if it has finished first", () =>
    withRig(async (rig) => {
      await addJob(rig, "job");
      await rig.report(resultOf(await rig.leaseOne()));
      assert.equal(await cancelId(rig, "job"), false);
    }));
});

describe("replace", () => {
  const version = (value: string, delayMs?: number) =>
    later(value, { jobId: "job", replace: true, delayMs });
  const valuesOf = (leases: readonly Lease[]) =>
    leases.map(({ records }) => textOf(records[0]?.value));

  test("leaves only the latest of the waiting and delayed versions, even within one call", () =>
    withRig(async (rig) => {
      await openQueue(rig);
      await send(rig, [version("1", 1_000)]);
      await send(rig, [version("2")]);
      const results = await send(rig, [
        version("3"),
        version("4", 1_000),
        version("5"),
        version("6", 2_000),
      ]);
      assert.ok(results.every(({ duplicate }) => !duplicate));
      await rig.pass(1_000);
      assert.deepEqual(await leaseJobs(rig, 9), []);
      await rig.failOver();
      await rig.pass(1_000);
      assert.deepEqual(valuesOf(await leaseJobs(rig, 9, {}, { waitMs: 30_000 })), ["6"]);
      assert.equal((await groupOf(rig)).totals.cancelled, 5);
    }));

  test("without outcomes, ends a job in the entry that adds and replaces it", () =>
    withRig(async (rig) => {
      await rig.lease();
      let earliest: Promise<JobReport> | undefined;
      rig.appending = (settle) => {
        earliest ??= reportOf(rig, { offset: 0 });
        return settle;
      };
      await send(rig, [version("1"), version("2")]);
      assert.equal((await earliest)?.state, "cancelled");
      await rig.failOver();
      assert.deepEqual(valuesOf(await rig.lease()), ["2"]);
    }));

  for (const outcomes of [false, true]) {
    test(`a waiting worker gets only the last version of one entry, ${outcomes ? "with" : "without"} outcomes`, () =>
      withRig(async (rig) => {
        await openQueue(rig, { outcomes });
        const poll = leaseJobs(rig, 9, { outcomes }, { waitMs: 30_000 });
        await rig.pass(0);
        await send(rig, [version("1"), version("2")]);
        assert.deepEqual(valuesOf(await poll), ["2"]);
        assert.equal((await groupOf(rig)).outcomesTopicId !== 0, outcomes);
      }));
  }

  test("does not release a replaced job that has become due during the commit", () =>
    withRig(async (rig) => {
      await openQueue(rig);
      await send(rig, [later("other", { delayMs: 60_000 })]);
      rig.appending = (settle) => {
        rig.clock.advance(1_000);
        return settle;
      };
      await send(rig, [version("1", 1_000), version("2")]);
      await rig.pass(0);
      assert.equal(await statesOf(rig), "waiting");
      assert.equal((await groupOf(rig)).totals.cancelled, 1);
    }));

  test("cancels a retrying job, but keeps one next run behind a running one", () =>
    withRig(async (rig) => {
      await send(rig, [version("1")]);
      await rig.report(resultOf(await rig.leaseOne(), "fail", { delayMs: 0 }));
      await send(rig, [version("2")]);
      const running = await rig.lease();
      assert.deepEqual(valuesOf(running), ["2"]);
      for (const value of ["3", "4"]) await send(rig, [version(value)]);
      assert.deepEqual(await rig.lease(), []);
      await rig.report(...running.map((lease) => resultOf(lease)));
      assert.deepEqual(valuesOf(await rig.lease()), ["4"]);
      assert.equal(await statesOf(rig), "cancelled finished cancelled active");
    }));

  for (const outcome of ["fail", "release", "expire"] as const) {
    test(`a job that was replaced while it ran gets no attempt after "${outcome}"`, () =>
      withRig(async (rig) => {
        await send(rig, [version("1")]);
        const lease = await rig.leaseOne({ settings: { leaseMs: 1_000 } });
        await send(rig, [version("2")]);
        await rig.failOver();
        assert.deepEqual(await rig.report(resultOf(lease, "extend")), []);
        if (outcome === "expire") await rig.pass(1_000);
        else await rig.report(resultOf(lease, outcome, { delayMs: 0 }));
        assert.deepEqual(valuesOf(await rig.lease()), ["2"]);
        assert.equal(await statesOf(rig), "cancelled active");
      }));
  }

  test("a running job has its id again once its replacement is cancelled", () =>
    withRig(async (rig) => {
      await send(rig, [version("1")]);
      const lease = await rig.leaseOne();
      await send(rig, [version("2")]);
      assert.ok(await cancelId(rig, "job"));
      await rig.failOver();
      assert.equal(await statesOfIds(rig, "job"), "active");
      assert.ok((await addJob(rig, "job")).duplicate);
      assert.ok(await cancelId(rig, "job"));
      await send(rig, [version("3")]);
      assert.equal(await reasonFor(rig, lease, "done"), JOB_CANCELLED);
      assert.equal(await statesOf(rig), "cancelled cancelled waiting");
    }));

  test("is rejected, and changes nothing, if the span of the replaced job does not fit", () =>
    withRig(async (rig) => {
      await openQueue(rig);
      await send(rig, [version("1")]);
      const { spans } = (await groupOf(rig)).context;
      spans.add("", spans.max);
      await assert.rejects(send(rig, [version("2")]), { code: "RESOURCE_EXHAUSTED" });
      assert.equal(await statesOf(rig), "waiting");
    }));

  test("frees the row of a running job once, if that is erased and then fails", () =>
    withRig(async (rig) => {
      await send(rig, [version("1")]);
      const lease = await rig.leaseOne();
      await send(rig, [version("2")]);
      const topicId = rig.topics.named(KEY.topic)?.id ?? 0;
      await rig.replica.eraser.eraseAll([{ topicId, partition: 0, from: 0, to: 1 }]);
      await rig.consumers.settle();
      await rig.report(resultOf(lease, "fail"));
      await rig.consumers.settle();
      assert.equal((await groupOf(rig)).rowCount, 1);
    }));

  test("a retry of the call does not replace a later version", () =>
    withRig(async (rig) => {
      const first = { ...version("1"), callToken: "first" };
      for (const change of [first, version("2"), first]) await send(rig, [change]);
      assert.deepEqual(valuesOf(await rig.lease()), ["2"]);
    }));
});

describe("a less urgent job does not overtake the one behind", () => {
  const LOW = { partition: PRIORITY_PARTITIONS.low };
  const HIGH = { partition: PRIORITY_PARTITIONS.high, ...KEYED };

  async function openWithPriorities(rig: Rig, outcomes: boolean): Promise<void> {
    await rig.deleteTopic(KEY.topic);
    await rig.replica.appends.changeTopic({
      kind: "create",
      name: KEY.topic,
      partitions: 3,
      settings: { "priorities.enabled": "true" },
    });
    await openQueue(rig, { outcomes });
  }

  for (const tenant of [undefined, "a"]) {
    test(`a cancelled job whose handler returns, ${tenant ? "with" : "without"} a tenant`, () =>
      withRig(async (rig) => {
        await openWithPriorities(rig, false);
        await addJobs(rig, "high", 2, { tenant, ...HIGH });
        await addJob(rig, "low", LOW);
        const results = (await leaseJobs(rig, 1)).map((lease) => resultOf(lease));
        assert.ok(await cancelId(rig, "high0"));
        assert.equal(idsOf(await leaseJobs(rig, 1, {}, { results })), "high1");
      }));
  }

  for (const state of ["is waiting", "is retrying", "waits for its id"] as const) {
    for (const isCached of [true, false]) {
      test(`a replaced job that ${state}, ${isCached ? "in memory" : "while it is read"}`, (t) =>
        withRig(async (rig) => {
          await openWithPriorities(rig, true);
          if (state === "waits for its id") {
            await addJob(rig, "high0", LOW);
            await leaseJobs(rig, 1);
          }
          await addJobs(rig, "high", 2, { replace: true, ...HIGH });
          if (state !== "is waiting") {
            const leases = await leaseJobs(rig, 9);
            await rig.report(...leases.map((each) => resultOf(each, "fail", { delayMs: 60_000 })));
          }
          await addJob(rig, "low", LOW);
          // eslint-disable-next-line @typescript-eslint/unbound-method -- called with its instance
          const read = PartitionRecords.prototype.recordAt;
          const recordAt = t.mock.method(PartitionRecords.prototype, "recordAt");
          // Only the replaced job's record is missing from the cache.
          recordAt.mock.mockImplementation(function (this: PartitionRecords, offset, purpose) {
            const isMissing = !isCached && this.log.partition === HIGH.partition && offset === 0;
            return isMissing ? undefined : read.call(this, offset, purpose);
          });
          // The job is marked in the entry that serves the poll.
          const group = await groupOf(rig);
          const row = group.partitions[HIGH.partition]?.rows.get(0) ?? assert.fail();
          transitions.requestCancel(group, row);
          const poll = leaseJobs(rig, 1, {}, { waitMs: 30_000 });
          await rig.pass(0);
          recordAt.mock.restore();
          group.wake();
          await rig.pass(0);
          assert.equal(idsOf(await poll), "high1");
        }));
    }
  }
});
