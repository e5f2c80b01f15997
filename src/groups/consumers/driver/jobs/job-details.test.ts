import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import type { JobPosition } from "#base";
import { findPartition } from "#server/service";
import { Delays } from "../delays/delays.ts";
import { References } from "../adding/references.ts";
import { later, released, send } from "../testing/delays.ts";
import { CALLER, listAll } from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const ORDERS = { topic: KEY.topic, partition: 0 };

async function detailsOf(rig: Rig, job: JobPosition, caller = CALLER) {
  return (await rig.consumers.jobs()).detailsOf(KEY, job, caller);
}

async function summaryOf(rig: Rig, job: JobPosition, caller = CALLER): Promise<string> {
  const { status, record } = await detailsOf(rig, job, caller);
  return `${status.state} ${record === null ? "without a record" : textOf(record.value)}`;
}

test("a job has its record and the time at which it was added, from its delay to its end", () =>
  withRig(async (rig) => {
    const job = { jobId: "a" };
    const addedAtMs = Math.ceil(rig.clock.now());
    const [{ receipt } = assert.fail()] = await send(rig, [later("x", { ...job, delayMs: 500 })]);
    assert.equal(await summaryOf(rig, job), "waiting x");
    assert.equal((await detailsOf(rig, job)).status.receipt, receipt);
    assert.equal((await listAll(rig, "waiting"))[0]?.status.addedAtMs, addedAtMs);
    rig.clock.advance(500);
    await released(rig, 1);
    await rig.report(resultOf(await rig.leaseOne()));
    assert.equal(await summaryOf(rig, job), "finished x");
    const { status } = await detailsOf(rig, { offset: 0 });
    assert.deepEqual([status.jobId, status.addedAtMs], ["a", addedAtMs]);
    await rig.replica.retention.removeBefore(ORDERS, 1);
    assert.equal(await summaryOf(rig, job), "finished without a record");
    assert.equal(await summaryOf(rig, { jobId: "b" }), "unknown without a record");
  }));

test("a job that is released during the lookup is reported with its position", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("x", { jobId: "a", delayMs: 500 })]);
    const { mock } = t.mock.method(Delays.prototype, "pending");
    mock.mockImplementationOnce(async function (this: Delays, ...args) {
      rig.clock.advance(500);
      await released(rig, 1);
      return this.pending(...args);
    });
    const { status, record } = await detailsOf(rig, { jobId: "a" });
    assert.deepEqual([status.noPosition, textOf(record?.value)], [undefined, "x"]);
  }));

test("a dead letter replaces a deleted record, but only for a caller that may read it", () =>
  withRig(async (rig) => {
    const limited = { ...CALLER, mayReadLetters: () => false };
    const job = { offset: 0 };
    await rig.produce(["x"]);
    const lease = await rig.leaseOne();
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    await rig.report(resultOf(lease, "reject"));
    await rig.until(() => rig.summary.deadRecords === 1);
    assert.equal(await summaryOf(rig, job, limited), "dead x");
    await rig.replica.retention.removeBefore(ORDERS, 1);
    assert.equal(await summaryOf(rig, job), "dead x");
    assert.equal(await summaryOf(rig, job, limited), "dead without a record");
    await (await rig.consumers.jobs()).retry(KEY, job, CALLER);
    assert.equal(await summaryOf(rig, job), "waiting x");
  }));

test("an erased job has no record, even if the cache had it", () =>
  withRig(async (rig) => {
    await rig.produce(["x", "y"]);
    await rig.report(resultOf(await rig.leaseOne()));
    assert.equal(await summaryOf(rig, { offset: 0 }), "finished x");
    await rig.replica.eraser.eraseRecords(findPartition(rig.topics, ORDERS), { from: 0, to: 1 });
    assert.equal(await summaryOf(rig, { offset: 0 }), "finished without a record");
  }));

test("delayed and queued jobs are listed apart, and neither list reads the other kind", (t) =>
  withRig(async (rig) => {
    const valuesOf = async (only?: string) =>
      (await listAll(rig, "waiting", { only, limit: 1 })).map(({ value }) => textOf(value)).join();
    await send(rig, [later("delayed", { delayMs: 60_000 })]);
    await rig.produce(["postponed"]);
    await rig.report(resultOf(await rig.leaseOne(), "release", { delayMs: 60_000 }));
    await rig.produce([{ key: Buffer.from("postponed"), value: Buffer.from("behind") }, "queued"]);
    assert.equal(await valuesOf(), "postponed,behind,queued,delayed");
    assert.equal(await valuesOf("delayed"), "postponed,delayed");
    assert.equal(await valuesOf("queued"), "behind,queued");

    for (let count = 0; count < 4; count++) await rig.produce([{ value: new Uint8Array(900_000) }]);
    const jobs = await rig.consumers.jobs();
    const page = await jobs.list(KEY, { state: "waiting", only: "delayed" }, CALLER);
    assert.deepEqual([page.jobs.length, page.next], [2, ""]);
    const { mock } = t.mock.method(References.prototype, "list");
    await valuesOf("queued");
    assert.equal(mock.callCount(), 0);
  }));

test("a postponed job is queued once it is due, as the counts say", () =>
  withRig(async (rig) => {
    const jobs = await rig.consumers.jobs();
    const sizes = async () => {
      const { delayed, waiting } = await jobs.counts(KEY, CALLER);
      const lists = ["delayed", "queued"].map((only) => listAll(rig, "waiting", { only }));
      assert.deepEqual(
        (await Promise.all(lists)).map(({ length }) => length),
        [delayed, waiting],
      );
      return [delayed, waiting];
    };
    await rig.produce(["a"]);
    await rig.report(resultOf(await rig.leaseOne(), "release", { delayMs: 1_000 }));
    assert.deepEqual(await sizes(), [1, 0]);
    await rig.pass(1_001);
    assert.deepEqual(await sizes(), [0, 1]);
  }));

test("a lookup by position keeps its outcome, and lacks only the id, while the record cannot be read", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("x", { jobId: "a" })]);
    await rig.report(resultOf(await rig.leaseOne()));
    await rig.failOver();
    const jobs = await rig.consumers.jobs();
    const lookUp = async (job: JobPosition): Promise<unknown[]> => {
      const { state, jobId } = await jobs.stateOf(KEY, job, CALLER);
      return [state, jobId];
    };
    const failure = new ProglogError("UNAVAILABLE", "the archive does not respond");
    const log = findPartition(rig.topics, ORDERS);
    const { mock } = t.mock.method(log, "read", () => Promise.reject(failure));
    assert.deepEqual(await lookUp({ offset: 0 }), ["finished", undefined]);
    assert.deepEqual(await lookUp({ jobId: "a" }), ["finished", "a"]);
    await assert.rejects(detailsOf(rig, { offset: 0 }), failure);
    mock.restore();
    assert.deepEqual(await lookUp({ offset: 0 }), ["finished", "a"]);
  }));

test("a leader that is deposed during a lookup does not report the job without its id", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("x", { jobId: "a" })]);
    await rig.report(resultOf(await rig.leaseOne()));
    const log = findPartition(rig.topics, ORDERS);
    const read = log.read.bind(log);
    const deposed: typeof read = (...call) => {
      rig.consumers.close();
      return read(...call);
    };
    t.mock.method(log, "read", deposed);
    for (const waits of [false, true]) {
      await rig.failOver();
      const jobs = await rig.consumers.jobs();
      const job = { offset: 0 };
      const lookup = waits ? jobs.waitFor(KEY, [job], 0, CALLER) : jobs.stateOf(KEY, job, CALLER);
      await assert.rejects(lookup, { code: "NOT_LEADER" });
    }
  }));
