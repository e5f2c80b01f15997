import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import type { ScheduleChange } from "#base";
import { later, send, storeOf } from "../testing/delays.ts";
import { KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobRows } from "./job-rows.ts";

/** Adds the job "a". Returns its pending id, and the rows of its topic. */
async function addFirst(t: TestContext, rig: Rig, fields: ScheduleChange) {
  const { mock } = t.mock.method(JobRows.prototype, "add");
  const [job] = await send(rig, [later("job", { jobId: "a", ...fields })]);
  return { id: job?.id, rows: mock.calls[0]?.this as JobRows };
}

test("an ended job keeps its row when its id is reused, but no longer counts as an id", (t) =>
  withRig(async (rig) => {
    const { rows } = await addFirst(t, rig, { callToken: "first" });
    await rig.report(resultOf(await rig.leaseOne()));
    await send(rig, [later("job", { jobId: "a" })]);
    assert.deepEqual([rows.size, rows.idCount], [2, 1]);
  }));

test("an erased job counts as forgotten when its id is reused", (t) =>
  withRig(async (rig) => {
    const { rows } = await addFirst(t, rig, { callToken: "first" });
    await rig.replica.eraser.eraseRecords({ topic: KEY.topic, partition: 0 }, { from: 0, to: 1 });
    await send(rig, [later("job", { jobId: "a" })]);
    assert.deepEqual([rows.size, rows.forgotten.createdMs], [1, rig.clock.now()]);
  }));

test("the cancellation of an erased job does not store its id again", (t) =>
  withRig(async (rig) => {
    const { id, rows } = await addFirst(t, rig, { delayMs: 60_000 });
    await rig.replica.eraser.eraseRecords(storeOf(rig), { from: 0, to: 1 });
    const { highWatermark } = rows.reader;
    await send(rig, [{ id, cancel: true }]);
    assert.deepEqual([rows.size, rows.reader.highWatermark], [1, highWatermark]);
  }));
