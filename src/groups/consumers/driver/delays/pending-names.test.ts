import assert from "node:assert/strict";
import { test } from "node:test";
import { JOB_ID_HEADER } from "#base";
import { References } from "../adding/references.ts";
import { later, released, send, SMALL } from "../testing/delays.ts";
import { CALLER } from "../testing/jobs.ts";
import { bytes, KEY, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { PendingLog } from "./pending-log.ts";

const A = { id: "", jobId: "a" };
const DELAYED = { jobId: "a", delayMs: 60_000 };

async function pendingOf(rig: Rig, name: Parameters<Rig["consumers"]["pending"]>[1]) {
  const found = await rig.consumers.pending(KEY.topic, name, CALLER);
  return found && textOf(found.value);
}

test("a jobId means the delayed job that has it now, and a receipt the job that got it", () =>
  withRig(async (rig) => {
    assert.equal(await rig.consumers.tryCancel(KEY.topic, A, CALLER), false);
    const [{ receipt } = assert.fail()] = await send(rig, [later("first", DELAYED)]);
    const first = { id: "", receipt };
    assert.deepEqual([await pendingOf(rig, A), await pendingOf(rig, first)], ["first", "first"]);
    assert.equal(await rig.consumers.tryCancel(KEY.topic, A, CALLER), true);
    await send(rig, [later("second", DELAYED)]);
    await rig.failOver(SMALL);
    const { consumers } = rig;
    assert.deepEqual([await pendingOf(rig, A), await pendingOf(rig, first)], ["second", null]);
    assert.equal(await consumers.reschedule(KEY.topic, { ...first, delayMs: 0 }, CALLER), false);
    assert.equal(await consumers.reschedule(KEY.topic, { ...A, delayMs: 0 }, CALLER), true);
    assert.equal(await released(rig, 1), "second");
    assert.equal(await consumers.tryCancel(KEY.topic, A, CALLER), false);
  }));

test("a receipt does not mean the record that has replaced its job", () =>
  withRig(async (rig) => {
    const [{ receipt } = assert.fail()] = await send(rig, [later("1", { id: "x", delayMs: 9 })]);
    await send(rig, [later("2", { id: "x", delayMs: 9 })]);
    const name = { id: "", receipt };
    assert.equal(await pendingOf(rig, name), null);
    assert.equal(await rig.consumers.reschedule(KEY.topic, { ...name, delayMs: 0 }, CALLER), false);
  }));

test("a change does not affect a job that takes the id after the lookup", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("first", DELAYED)]);
    const { mock } = t.mock.method(References.prototype, "resolve");
    mock.mockImplementationOnce(async function (this: References, ...args) {
      const found = await this.resolve(...args);
      await send(rig, [{ jobId: "a", cancel: true }, later("second", DELAYED)]);
      return found;
    });
    assert.equal(await rig.consumers.tryCancel(KEY.topic, A, CALLER), false);
    assert.equal(await pendingOf(rig, A), "second");
  }));

test("a cancellation by jobId follows the order of its call, and leaves appended jobs alone", () =>
  withRig(async (rig) => {
    const cancel = { jobId: "a", cancel: true };
    await send(rig, [cancel]);
    await send(rig, [later("first", DELAYED), cancel]);
    const jobs = await rig.consumers.jobs();
    assert.equal((await jobs.stateOf(KEY, { jobId: "a" }, CALLER)).state, "cancelled");
    await send(rig, [later("second", { jobId: "a" }), cancel]);
    assert.equal((await jobs.stateOf(KEY, { jobId: "a" }, CALLER)).state, "waiting");
  }));

test("a cancellation reports an id that is only a jobId, also on a new leader", () =>
  withRig(async (rig) => {
    const isJobId = async (id: string) => (await send(rig, [{ id, cancel: true }]))[0]?.isJobId;
    await send(rig, [later("job", DELAYED), later("other", { id: "a", delayMs: 60_000 })]);
    assert.deepEqual([await isJobId("a"), await isJobId("b")], [undefined, undefined]);
    await rig.failOver();
    assert.equal(await isJobId("a"), true);
    assert.equal(await pendingOf(rig, A), "job");
  }));

test("lists show the jobId, but not a header that imitates one", () =>
  withRig(async (rig) => {
    const headers = [{ key: JOB_ID_HEADER, value: bytes("b") }];
    await send(rig, [later("job", DELAYED), { record: { value: null, headers }, delayMs: 70_000 }]);
    const { records } = await rig.consumers.pendingPage(KEY.topic, {});
    assert.deepEqual(
      records.map(({ jobId }) => jobId),
      ["a", undefined],
    );
  }));

test("a job with an id is found without a scan, even if it is not indexed", (t) =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    await send(
      rig,
      Array.from({ length: 20 }, () => later("earlier", { delayMs: 50_000 })),
    );
    const [{ receipt } = assert.fail()] = await send(rig, [later("job", DELAYED)]);
    const { consumers } = rig;
    const scans = t.mock.method(PendingLog.prototype, "scan");
    assert.equal(await pendingOf(rig, A), "job");
    assert.equal(await consumers.reschedule(KEY.topic, { ...A, delayMs: 70_000 }, CALLER), true);
    assert.equal((await consumers.pending(KEY.topic, A, CALLER))?.atMs, rig.clock.now() + 70_000);
    const byReceipt = { id: "", receipt };
    const cancel = (): Promise<boolean> => consumers.tryCancel(KEY.topic, byReceipt, CALLER);
    assert.deepEqual(await Promise.all([cancel(), cancel()]), [true, false]);
    assert.equal(
      await consumers.reschedule(KEY.topic, { ...byReceipt, delayMs: 0 }, CALLER),
      false,
    );
    assert.equal(scans.mock.callCount(), 0);
  }));

test("a cancellation during the read of an unindexed job is not undone", (t) =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    await send(
      rig,
      Array.from({ length: 20 }, () => later("earlier", { delayMs: 50_000 })),
    );
    const [{ receipt } = assert.fail()] = await send(rig, [later("job", DELAYED)]);
    const { mock } = t.mock.method(PendingLog.prototype, "read");
    mock.mockImplementationOnce(async function (this: PendingLog, extents, decode) {
      const found = await this.read(extents, decode);
      await send(rig, [{ jobId: "a", cancel: true }]);
      return found;
    });
    const move = { id: "", receipt, delayMs: 0 };
    assert.equal(await rig.consumers.reschedule(KEY.topic, move, CALLER), false);
  }));
