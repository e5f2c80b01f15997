import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import type { ConsumerOrder, Lease, RecordInput, TargetedBatch } from "#base";
import { Chunk } from "./chunk.ts";
import * as limits from "./limits.ts";
import { addJob, CALLER, die, holderOf, listAll, statesOf } from "./testing/jobs.ts";
import { bytes, DEAD_TOPIC, headersOf, KEY, resultOf, textOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const HOUR_MS = 3_600_000;
const LETTERS = { topic: DEAD_TOPIC, partition: 0 };

const next = (rig: Rig): Promise<Lease> => rig.leaseOne({ runRecords: 1, waitMs: 30_000 });
const letterCount = (rig: Rig) => rig.topics.partition(LETTERS)?.highWatermark;
const retry = async (rig: Rig, offset: number): Promise<boolean> =>
  (await rig.consumers.jobs()).retry(KEY, { offset }, CALLER);
const jobs = (length: number, padding = 0): RecordInput[] =>
  Array.from({ length }, (_, at) => ({ key: bytes("k"), value: bytes(`${at}`.padEnd(padding)) }));

/** Lets the jobs die, and starts the letter of the one at `offset`. */
async function block(
  rig: Rig,
  records: readonly RecordInput[],
  offset: number,
  order: ConsumerOrder = "key",
): Promise<Lease> {
  await rig.produce(records);
  await rig.work({ settings: { order } });
  for (let count = 1; count <= records.length; count++) {
    await rig.report(resultOf(await next(rig), "reject", { error: "broken" }));
    await rig.until(() => rig.summary.deadRecords === count);
  }
  assert.ok(await retry(rig, offset));
  return next(rig);
}

/** Finishes the unfinished jobs, and returns their values. */
async function drain(rig: Rig): Promise<string> {
  const values: string[] = [];
  while (rig.summary.lagRecords > 0) {
    const lease = await next(rig);
    values.push(String(textOf(lease.records[0]?.value)).trim());
    await rig.report(resultOf(lease));
  }
  return values.join(" ");
}

for (const order of ["key", "partition"] as const) {
  for (const outcome of ["extend", "fail", "release"] as const) {
    test(`order ${order}: a job is retried behind a later letter after its "${outcome}"`, () =>
      withRig(async (rig) => {
        const running = await block(rig, jobs(3), 2, order);
        const isActive = outcome === "extend";
        await rig.report(resultOf(running, outcome, isActive ? {} : { delayMs: HOUR_MS }));
        const twice = await Promise.all([retry(rig, 1), retry(rig, 1)]);
        assert.deepEqual([twice.sort(), letterCount(rig)], [[false, true], 4]);
        await rig.failOver();
        assert.match(await statesOf(rig), /^dead waiting /);
        assert.deepEqual([rig.summary.deadRecords, rig.summary.lagRecords], [1, 2]);
        assert.equal((await listAll(rig, "dead")).length, 1);
        assert.deepEqual(await rig.lease(), []);
        await (isActive ? rig.report(resultOf(running)) : rig.pass(HOUR_MS));
        assert.equal(await drain(rig), isActive ? "1" : "2 1");
        assert.equal(await statesOf(rig), "dead finished finished");
        assert.equal(rig.summary.skippedRecords, 0);
      }));
  }
}

test("a redrive keeps a key's order over several entries, omits erased letters, and discards", () =>
  withRig(async (rig) => {
    const running = await block(rig, jobs(7, limits.copiedLettersBytesMax / 3), 3);
    await rig.replica.eraser.eraseRecords(LETTERS, { from: 1, to: 2 });
    const change = { ...KEY, redrive: [{ from: 0, to: 6 }], discard: [{ from: 6, to: 7 }] };
    const { redriven, discarded } = await (await rig.consumers.loaded()).change(change);
    assert.deepEqual(
      [redriven, discarded, rig.summary.deadRecords, letterCount(rig)],
      [4, 1, 0, 11],
    );
    await rig.report(resultOf(running));
    assert.equal(await drain(rig), "0 2 4 5");
  }));

for (const order of ["key", "none", "partition"] as const) {
  test(`order ${order}: an erased letter behind a running redrive does not become a waiting job`, () =>
    withRig(async (rig) => {
      const running = await block(rig, jobs(2), 1, order);
      await rig.replica.eraser.eraseRecords(LETTERS, { from: 0, to: 1 });
      assert.equal(await (await rig.consumers.loaded()).redrive(KEY), 0);
      const counts = async () => (await rig.consumers.jobs()).counts(KEY, CALLER);
      const expected = { waiting: 0, delayed: 0, active: 1, retrying: 0, dead: 0 };
      assert.deepEqual(await counts(), expected);
      await rig.failOver();
      assert.deepEqual(await counts(), expected);
      await rig.report(resultOf(running));
      assert.equal(await statesOf(rig), "unknown finished");
    }));
}

test("a letter that fills its entry is copied before the next one is read", (t) =>
  withRig(async (rig) => {
    await block(rig, jobs(3, limits.copiedLettersBytesMax), 2);
    const recordAt = Reflect.get(Chunk.prototype, "recordAt");
    const countsAtRead: unknown[] = [];
    t.mock.method(Chunk.prototype, "recordAt", function (this: Chunk, offset: number) {
      if (offset === 1) countsAtRead.push(letterCount(rig));
      return recordAt.call(this, offset);
    });
    assert.equal(await (await rig.consumers.loaded()).redrive(KEY), 2);
    assert.deepEqual(countsAtRead, [4]);
  }));

test("a letter that is erased after its read is not copied", (t) =>
  withRig(async (rig) => {
    await block(rig, jobs(2), 1);
    const log = rig.topics.partition(LETTERS) ?? assert.fail();
    const table = await rig.consumers.loaded();
    // The chunk with the letter is still cached.
    t.mock.method(log, "isErased", (offset: number) => offset === 0);
    assert.deepEqual([await table.redrive(KEY), letterCount(rig)], [0, 2]);
  }));

test("a job stays dead, with its error, if the leader fails after copying its letter", (t) =>
  withRig(async (rig) => {
    const running = await block(rig, jobs(2), 1);
    const appendAll = rig.topics.appendAll.bind(rig.topics);
    const append = t.mock.method(rig.topics, "appendAll", (batches: TargetedBatch[]) =>
      letterCount(rig) === 3
        ? Promise.reject(new ProglogError("UNAVAILABLE", "the leader has failed"))
        : appendAll(batches),
    );
    await assert.rejects(retry(rig, 0), { code: "UNAVAILABLE" });
    append.mock.restore();
    await rig.failOver();
    const [{ status } = assert.fail(), ...others] = await listAll(rig, "dead");
    assert.deepEqual(
      [status.offset, status.letterOffset, status.error, status.attempts, others],
      [0, 2, "broken", 1, []],
    );
    assert.deepEqual([await retry(rig, 0), letterCount(rig)], [true, 3]);
    await rig.report(resultOf(running));
    assert.equal(await drain(rig), "0");
  }));

test("a copy does not make a job whose letter was deleted seem finished", () =>
  withRig(async (rig) => {
    await rig.report(resultOf(await block(rig, jobs(4), 2), "fail", { delayMs: HOUR_MS }));
    assert.ok(await retry(rig, 0));
    const [first, copy] = (await rig.read(DEAD_TOPIC))
      .filter((_, at) => at % 4 === 0)
      .map(headersOf);
    assert.deepEqual({ ...copy, "proglog-trail": "" }, { ...first, "proglog-trail": "" });
    await rig.pass(HOUR_MS);
    assert.equal(await drain(rig), "2 0");
    await rig.produce(["last"]);
    await die(rig);
    await rig.replica.retention.removeBefore(LETTERS, 4);
    await rig.failOver();
    assert.equal(await statesOf(rig), "finished unknown unknown unknown dead");
  }));

test("a job holds its id while its copy is redriven, although the id was reused", () =>
  withRig(async (rig) => {
    const keyed = { record: { key: bytes("k"), value: bytes("v") } };
    for (const id of ["a", "b", "a"]) {
      await addJob(rig, id, keyed);
      await die(rig);
    }
    assert.ok(await retry(rig, 1));
    const running = await next(rig);
    assert.deepEqual([await retry(rig, 0), letterCount(rig)], [true, 4]);
    assert.equal(await holderOf(rig, "a"), 0);
    await rig.failOver();
    assert.equal(await holderOf(rig, "a"), 0);
    await rig.report(resultOf(running));
    await drain(rig);
    assert.equal(await holderOf(rig, "a"), undefined);
  }));

test("a full disk rejects the copy, and the job stays dead", (t) =>
  withRig(async (rig) => {
    await block(rig, jobs(2), 1);
    const full = new ProglogError("RESOURCE_EXHAUSTED", "the disk is full");
    t.mock.method(rig.topics, "room", () => ({
      windowBytes: Infinity,
      diskRejection: (use: string) => (use === "progress" ? undefined : full),
      backlogRejection: () => undefined,
      take: () => undefined,
    }));
    await assert.rejects(retry(rig, 0), full);
    assert.deepEqual([await statesOf(rig), letterCount(rig)], ["dead active", 2]);
  }));
