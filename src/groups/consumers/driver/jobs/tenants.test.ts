import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { TENANT_HEADER } from "#base";
import type { WorkSettings } from "#base";
import { LANE_LIMITS } from "#groups/consumers/core";
import { ENDED_ROW_MS } from "../../core/table/eviction.ts";
import { checkIndexes } from "../../core/testing/snapshot.ts";
import {
  addJob,
  addJobs,
  CALLER,
  cancelId,
  die,
  finish,
  groupOf,
  idsOf,
  leaseJobs,
  listAll,
  openQueue,
  reportOf,
  retry,
  statesOf,
  statesOfIds,
  withRoomFor,
} from "../testing/jobs.ts";
import { bytes, KEY, offsetsOf, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobList } from "./job-list.ts";

/** Runs a test on a queue, with and without priorities, which choose their lanes in different files. */
function testQueue(title: string, run: (rig: Rig) => Promise<void>): void {
  for (const hasPriorities of [false, true]) {
    test(`${title}${hasPriorities ? ", with priorities" : ""}`, () =>
      withRig(async (rig) => {
        if (hasPriorities) {
          await rig.deleteTopic(KEY.topic);
          const settings = { "priorities.enabled": "true" };
          await rig.replica.appends.changeTopic({
            kind: "create",
            name: KEY.topic,
            partitions: 3,
            settings,
          });
        }
        await openQueue(rig);
        await run(rig);
        await rig.pass(0);
        checkIndexes((await groupOf(rig)).context);
      }));
  }
}

/** Runs jobs one at a time until none is left, and returns their ids. */
async function drain(rig: Rig, countMax = 100, settings: WorkSettings = {}): Promise<string> {
  const ids: string[] = [];
  while (ids.length < countMax) {
    const [lease] = await leaseJobs(rig, 1, settings);
    if (lease === undefined) break;
    ids.push(idsOf([lease]));
    await rig.report(resultOf(lease));
  }
  return ids.join(" ");
}

async function countsOf(rig: Rig, tenant?: string): Promise<string> {
  const { waiting, delayed, active, retrying, dead } = await (
    await rig.consumers.jobs()
  ).counts(KEY, CALLER, { tenant });
  return [waiting, delayed, active, retrying, dead].join();
}

async function resetTo(rig: Rig, offset: number): Promise<void> {
  await (await rig.consumers.loaded()).reset({ ...KEY, offsets: [{ partition: 0, offset }] });
}

const withLanesFor = (groupLanesMax: number) => ({ laneLimits: { ...LANE_LIMITS, groupLanesMax } });

const keyed = (key: string) => ({ record: { key: bytes(key), value: bytes("job") } });

describe("tenants take turns", () => {
  testQueue("an erased job that still runs keeps its id under a new leader", async (rig) => {
    // While this job runs, the next one stays hidden from the cursor.
    await addJob(rig, "earlier");
    await leaseJobs(rig, 1);
    await addJob(rig, "job", { tenant: "a" });
    const running = await leaseJobs(rig, 1);
    const topicId = rig.topics.named(KEY.topic)?.id ?? 0;
    await rig.replica.eraser.eraseAll([{ topicId, partition: 0, from: 1, to: 2 }]);
    await rig.consumers.settle();
    await rig.failOver();
    assert.ok(!(await addJob(rig, "job")).duplicate);
    assert.equal(idsOf(await leaseJobs(rig, 1)), "");
    await rig.report(...running.map((lease) => resultOf(lease)));
    assert.equal(idsOf(await leaseJobs(rig, 1)), "job");
  });

  test("a job between erased records is still finished after its row has expired", () =>
    withRig(async (rig) => {
      await openQueue(rig);
      for (const id of ["a", "b"]) {
        await addJob(rig, `erased-${id}`);
        await addJob(rig, id, { tenant: id });
      }
      const topicId = rig.topics.named(KEY.topic)?.id ?? 0;
      await rig.replica.eraser.eraseAll(
        [0, 2].map((from) => ({ topicId, partition: 0, from, to: from + 1 })),
      );
      await rig.consumers.settle();
      assert.equal(await drain(rig), "a b");
      await rig.pass(2 * ENDED_ROW_MS);
      assert.equal(await statesOfIds(rig, "a", "b"), "unknown unknown");
      assert.equal(await statesOf(rig), "unknown finished unknown finished");
    }));

  testQueue("and the jobs without a tenant count as one", async (rig) => {
    await addJobs(rig, "a", 4, { tenant: "a" });
    await addJobs(rig, "n", 3);
    await addJobs(rig, "b", 2, { tenant: "b" });
    assert.equal(await countsOf(rig), "9,0,0,0,0");
    assert.equal(rig.summary.lagRecords, 9);
    assert.equal(await drain(rig), "n0 a0 b0 n1 a1 b1 n2 a2 a3");
    assert.equal(await countsOf(rig), "0,0,0,0,0");
  });

  testQueue("under a new leader, without running a finished job again", async (rig) => {
    await addJobs(rig, "n", 3);
    await addJobs(rig, "a", 3, { tenant: "a" });
    assert.equal(await drain(rig, 2), "n0 a0");
    await rig.failOver();
    assert.equal(await drain(rig), "n1 a1 n2 a2");
  });

  testQueue("also after the row of a job ahead of the cursor was evicted", async (rig) => {
    await rig.failOver(withRoomFor(16));
    await rig.produce(Array.from({ length: 30 }, (_, at) => `plain-${at}`));
    for (let at = 0; at < 20; at++) {
      await addJob(rig, `a${at}`, { tenant: "a" });
      await drain(rig, 2);
    }
    await rig.failOver(withRoomFor(16));
    assert.equal(await statesOfIds(rig, "a0"), "unknown");
    assert.equal((await reportOf(rig, { partition: 0, offset: 30 })).state, "finished");
    assert.deepEqual(offsetsOf(await leaseJobs(rig, 50)), [20, 21, 22, 23, 24, 25, 26, 27, 28, 29]);
  });

  testQueue("while their records have only the header", async (rig) => {
    const job = (tenant: string) => ({
      value: null,
      headers: [{ key: TENANT_HEADER, value: bytes(tenant) }],
    });
    await rig.produce("aaaaaab".split("").map(job));
    assert.deepEqual(offsetsOf(await leaseJobs(rig, 5, { tenantConcurrency: 1 })), [0, 6]);
  });

  testQueue("in the order of each key within a tenant", async (rig) => {
    await addJobs(rig, "a", 2, { tenant: "a", ...keyed("k") });
    await addJobs(rig, "b", 2, { tenant: "b", ...keyed("k") });
    const [first = assert.fail(), ...others] = await leaseJobs(rig, 9);
    assert.equal(idsOf([first, ...others]), "a0 b0");
    await rig.report(
      resultOf(first, "fail", { delayMs: 1_000 }),
      ...others.map((each) => resultOf(each)),
    );
    assert.equal(await drain(rig), "b1");
    await rig.pass(1_000);
    assert.equal(await drain(rig), "a0 a1");
  });

  testQueue(
    "and a redriven job follows the earlier jobs of its key, but no later one",
    async (rig) => {
      await addJobs(rig, "a", 2, { tenant: "a", ...keyed("k") });
      await rig.report(...(await leaseJobs(rig, 1)).map((each) => resultOf(each, "reject")));
      const group = await groupOf(rig);
      await rig.until(() => group.totals.dead === 1);
      assert.equal(await countsOf(rig, "a"), "1,0,0,0,1");
      await retry(rig, { jobId: "a0" });
      await addJob(rig, "a2", { tenant: "a", ...keyed("k") });
      assert.equal(await drain(rig), "a1 a0 a2");
    },
  );

  for (const isCursorAhead of [false, true]) {
    const where = isCursorAhead ? "in the lane of its key" : "ahead of the cursor";
    testQueue(`and a redriven job does not overtake a replayed one ${where}`, async (rig) => {
      await addJob(rig, "redriven", { tenant: "a", ...keyed("k") });
      await rig.report(...(await leaseJobs(rig, 1)).map((each) => resultOf(each, "reject")));
      const group = await groupOf(rig);
      await rig.until(() => group.totals.dead === 1);
      await addJob(rig, "plain", keyed("k"));
      await addJob(rig, "replayed", { tenant: "a", ...keyed("k") });
      await drain(rig);
      await resetTo(rig, 1);
      const first = await leaseJobs(rig, isCursorAhead ? 9 : 1);
      assert.equal(idsOf(first), "plain");
      await retry(rig, { jobId: "redriven" });
      assert.equal(idsOf(await leaseJobs(rig, 9)), "");
      await rig.failOver();
      assert.equal(idsOf(await leaseJobs(rig, 9)), "");
      await rig.report(...first.map((lease) => resultOf(lease)));
      assert.equal(await drain(rig), "replayed redriven");
    });
  }

  for (const tenant of [undefined, "a"]) {
    for (const outcome of ["fail", "release"] as const) {
      const title = `after "${outcome}" either, ${tenant ? "with" : "without"} a tenant`;
      testQueue(`and a redriven job does not overtake a replayed one ${title}`, async (rig) => {
        await addJob(rig, "redriven", { tenant, ...keyed("k") });
        await die(rig);
        await addJob(rig, "plain");
        await addJob(rig, "replayed", { tenant, ...keyed("k") });
        await drain(rig);
        await retry(rig, { jobId: "redriven" });
        const [lease = assert.fail()] = await leaseJobs(rig, 1);
        await rig.report(resultOf(lease, outcome, { delayMs: 1_000 }));
        await resetTo(rig, 1);
        await rig.pass(1_000);
        assert.equal(await drain(rig), "plain replayed redriven");
      });
    }
  }

  testQueue("and a retry that waits for the cursor is not passed over", async (rig) => {
    await addJob(rig, "early", keyed("k"));
    await addJob(rig, "late");
    await die(rig, 2);
    await addJob(rig, "replayed", keyed("k"));
    await drain(rig);
    await retry(rig, { jobId: "early" });
    const [lease = assert.fail()] = await leaseJobs(rig, 1);
    await rig.report(resultOf(lease, "fail", { delayMs: 1_000 }));
    await addJob(rig, "between");
    await retry(rig, { jobId: "late" });
    await resetTo(rig, 2);
    await rig.pass(1_000);
    assert.equal(await drain(rig), "replayed early between late");
  });

  testQueue("and redriven jobs take no lanes while they wait behind a retry", async (rig) => {
    const tenants = ["a", "b", "c", "d"];
    await rig.failOver(withLanesFor(tenants.length));
    for (const tenant of tenants) await addJob(rig, tenant, { tenant, ...keyed("k") });
    await die(rig, tenants.length);
    await addJobs(rig, "n", 2, keyed("k"));
    await drain(rig);
    await resetTo(rig, tenants.length);
    const [lease = assert.fail()] = await leaseJobs(rig, 1);
    await rig.report(resultOf(lease, "fail", { delayMs: 1_000 }));
    for (const jobId of tenants) await retry(rig, { jobId });
    assert.equal(await drain(rig), "");
    await addJob(rig, "other", { tenant: "e" });
    assert.equal(await drain(rig), "other");
    checkIndexes((await groupOf(rig)).context);
    assert.ok(await cancelId(rig, "b"));
    await rig.pass(1_000);
    assert.equal(await drain(rig), "n0 n1 a c d");
  });

  testQueue(
    "and a reset keeps the order of a key, although the replayed jobs have no rows",
    async (rig) => {
      await addJobs(rig, "a", 2, { tenant: "a", ...keyed("k") });
      await drain(rig);
      await rig.pass(25 * 3_600_000);
      await rig.pass(1_000);
      assert.equal(await statesOfIds(rig, "a0"), "unknown");
      await resetTo(rig, 0);
      await rig.failOver();
      await addJob(rig, "a2", { tenant: "a", ...keyed("k") });
      assert.equal(await drain(rig), "a0 a1 a2");
    },
  );

  testQueue("but a job behind an open transaction waits for its end", async (rig) => {
    await addJob(rig, "b0", { tenant: "b" });
    const end = await rig.transact("open");
    await addJob(rig, "a0", { tenant: "a" });
    assert.equal(await drain(rig), "b0");
    await end(false);
    assert.equal(await drain(rig), "a0");
    assert.deepEqual(
      rig.events.filter((event) => event === "consumer.read-failed"),
      [],
    );
  });

  testQueue("and their retries do not wait for a job behind an open transaction", async (rig) => {
    await addJobs(rig, "a", 2, { tenant: "a" });
    const leases = await leaseJobs(rig, 2);
    const end = await rig.transact("open");
    await addJob(rig, "a2", { tenant: "a" });
    await rig.report(...leases.map((each) => resultOf(each, "fail", { delayMs: 0 })));
    assert.equal(await drain(rig), "a0 a1");
    await end(false);
    assert.equal(await drain(rig), "a2");
  });

  testQueue("and the cursor diverts no more jobs than the topic's share allows", async (rig) => {
    await rig.failOver(withRoomFor(256));
    const headers = [{ key: TENANT_HEADER, value: bytes("a") }];
    await rig.produce(Array.from({ length: 400 }, () => ({ value: null, headers })));
    let leases = await leaseJobs(rig, 9, { tenantConcurrency: 1 });
    const { context, totals } = await groupOf(rig);
    assert.ok(context.table.byTopic.admits("neighbour", 16));
    for (; leases.length > 0; leases = await leaseJobs(rig, 100)) {
      await rig.report(...leases.map((each) => resultOf(each)));
    }
    assert.equal(totals.finished, 400);
  });

  test("in the order of a key, although the previous owner of the ids has forgotten a job", () =>
    withRig(async (rig) => {
      await rig.work({ group: "first" });
      await rig.produce(["plain"]);
      await addJob(rig, "a0", { tenant: "a", ...keyed("k") });
      await finish(rig, 2, "first");
      await rig.pass(25 * 3_600_000);
      await rig.pass(1_000);
      await addJob(rig, "a1", { tenant: "a", ...keyed("k") });
      await openQueue(rig);
      await rig.failOver();
      assert.deepEqual(offsetsOf(await leaseJobs(rig, 9)), [0, 1]);
    }));

  test("if they were added before the queue's group existed", () =>
    withRig(async (rig) => {
      await addJobs(rig, "a", 300, { tenant: "a", ...keyed("k") });
      await addJob(rig, "b0", { tenant: "b" });
      await openQueue(rig);
      await rig.failOver();
      assert.equal(await drain(rig, 3), "b0 a0 a1");
    }));

  test("but not in a plain group, which keeps the order of the log", () =>
    withRig(async (rig) => {
      await rig.work();
      await addJobs(rig, "a", 2, { tenant: "a" });
      await addJob(rig, "b0", { tenant: "b" });
      assert.equal(idsOf(await rig.lease()), "a0 a1 b0");
    }));
});

describe("a tenant at its limit delays no other", () => {
  testQueue("with tenantConcurrency", async (rig) => {
    const limit = { tenantConcurrency: 2 };
    await addJobs(rig, "a", 5, { tenant: "a" });
    await addJobs(rig, "n", 3);
    const leases = await leaseJobs(rig, 9, limit);
    assert.equal(idsOf(leases), "n0 a0 n1 a1 n2");
    await rig.failOver();
    assert.equal(idsOf(await leaseJobs(rig, 9, limit)), "");
    await rig.report(resultOf(leases[1] ?? assert.fail()));
    assert.equal(idsOf(await leaseJobs(rig, 9, limit)), "a2");
  });

  testQueue("with tenantRatePerSecond, even if it has no job in between", async (rig) => {
    const limit = { tenantRatePerSecond: 0.1 };
    await addJob(rig, "a0", { tenant: "a" });
    assert.equal(await drain(rig, 9, limit), "a0");
    await rig.pass(2_000);
    await addJob(rig, "a1", { tenant: "a" });
    await addJob(rig, "b0", { tenant: "b" });
    assert.equal(await drain(rig, 9, limit), "b0");
    await rig.pass(8_000);
    assert.equal(await drain(rig, 9, limit), "a1");
    await rig.pass(11_000);
    await rig.pass(1_000);
    assert.equal((await groupOf(rig)).tenants.size, 0);
  });

  testQueue("and a job whose lease has expired waits for the limit too", async (rig) => {
    const limit = { tenantRatePerSecond: 0.1, leaseMs: 1_000 };
    await addJob(rig, "a0", { tenant: "a" });
    await leaseJobs(rig, 1, limit);
    await rig.pass(2_000);
    assert.equal(await drain(rig, 9, limit), "");
    await rig.pass(8_000);
    assert.equal(await drain(rig, 9, limit), "a0");
  });

  testQueue("with redriven jobs that have waited for the cursor after a reset", async (rig) => {
    await rig.failOver(withLanesFor(4));
    for (const id of "abcde") await addJob(rig, id, { tenant: "a", ...keyed(id) });
    await die(rig, 4);
    await die(rig);
    await addJob(rig, "replayed");
    await drain(rig);
    await resetTo(rig, 5);
    for (const jobId of "abcde") await retry(rig, { jobId });
    const limit = { tenantConcurrency: 1 };
    assert.equal(await drain(rig, 1, limit), "replayed");
    assert.equal(idsOf(await leaseJobs(rig, 9, limit)), "a");
    await addJob(rig, "other", { tenant: "b" });
    assert.equal(await drain(rig, 9, limit), "other");
  });

  test("the limits need a queue whose order allows turns", () =>
    withRig(async (rig) => {
      await assert.rejects(
        rig.lease({ settings: { tenantConcurrency: 1 } }),
        /require the setting queue/,
      );
      await assert.rejects(
        leaseJobs(rig, 1, { tenantConcurrency: 1, order: "partition" }),
        /not "partition"/,
      );
    }));
});

describe("the jobs of one tenant", () => {
  async function fill(rig: Rig): Promise<void> {
    for (const tenant of ["a", "b"]) {
      await addJobs(rig, tenant, 6, { tenant });
      await addJob(rig, `${tenant}-later`, { tenant, delayMs: 60_000 });
    }
    const results = [["done"], ["reject"], ["fail", 60_000], ["release", 60_000]] as const;
    for (const [outcome, delayMs] of results) {
      await rig.report(
        ...(await leaseJobs(rig, 2)).map((each) => resultOf(each, outcome, { delayMs })),
      );
    }
    await leaseJobs(rig, 2);
    const group = await groupOf(rig);
    await rig.until(() => group.totals.dead === 2);
  }

  testQueue("are counted, listed and cancelled apart", async (rig) => {
    await fill(rig);
    assert.equal(await countsOf(rig, "a"), "1,2,1,1,1");
    const listed = [];
    for (const state of ["waiting", "active", "retrying", "dead", "finished"] as const) {
      listed.push(
        ...(await listAll(rig, state, { tenant: "a" })).map(
          ({ status }) => `${status.tenant}:${status.jobId}`,
        ),
      );
    }
    assert.equal(listed.join(" "), "a:a3 a:a5 a:a-later a:a4 a:a2 a:a1 a:a0");
    const jobs = await rig.consumers.jobs();
    const cancelled = [];
    for (const state of ["waiting", "delayed", "retrying", "dead"] as const) {
      cancelled.push(await jobs.cancelAll(KEY, state, CALLER, { tenant: "a" }));
    }
    assert.deepEqual(cancelled, [1, 2, 1, 1]);
    assert.deepEqual(
      [await countsOf(rig, "a"), await countsOf(rig, "b"), await countsOf(rig)],
      ["0,0,1,0,0", "1,2,1,1,1", "1,2,2,1,1"],
    );
  });

  test("are not cancelled as waiting if they start after they were listed", (t) =>
    withRig(async (rig) => {
      await openQueue(rig);
      await addJobs(rig, "a", 2, { tenant: "a" });
      const listing = t.mock.method(JobList.prototype, "page", async function (this: JobList) {
        listing.mock.restore();
        const page = await this.page();
        await leaseJobs(rig, 1);
        return page;
      });
      const jobs = await rig.consumers.jobs();
      assert.equal(await jobs.cancelAll(KEY, "waiting", CALLER, { tenant: "a" }), 1);
      assert.equal(await statesOfIds(rig, "a0", "a1"), "active cancelled");
    }));

  testQueue("keep their states if all waiting jobs are cancelled", async (rig) => {
    await addJobs(rig, "n", 3);
    await addJobs(rig, "a", 3, { tenant: "a" });
    await addJob(rig, "n3");
    const leases = await leaseJobs(rig, 2);
    await rig.report(...leases.map((each) => resultOf(each, "fail", { delayMs: 1_000 })));
    assert.ok(await cancelId(rig, "a1"));
    assert.equal(await (await rig.consumers.jobs()).cancelAll(KEY, "waiting", CALLER), 4);
    await rig.pass(1_000);
    assert.equal(await drain(rig), "n0 a0");
    assert.equal((await groupOf(rig)).totals.cancelled, 5);
  });
});
