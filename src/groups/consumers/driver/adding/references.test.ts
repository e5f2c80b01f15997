import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScheduleResult } from "#base";
import { later, released, send, SMALL, storeOf } from "../testing/delays.ts";
import { CALLER } from "../testing/jobs.ts";
import { KEY, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { References } from "./references.ts";

const ENDS: Readonly<Record<string, (rig: Rig, job: ScheduleResult) => Promise<unknown>>> = {
  "is released": (rig) => {
    rig.clock.advance(5);
    return released(rig, 1);
  },
  "is cancelled by its id": (rig, { id }) => send(rig, [{ id, cancel: true }]),
  "is erased": (rig) => rig.replica.eraser.eraseRecords(storeOf(rig), { from: 0, to: 1 }),
  "loses its topic": (rig) => rig.deleteTopic(KEY.topic),
};

for (const jobId of ["a", undefined]) {
  for (const [event, end] of Object.entries(ENDS)) {
    test(`the lookup of a delayed job ${jobId ? "with" : "without"} an id is stale once the job ${event}`, (t) =>
      withRig(async (rig) => {
        const [job = assert.fail()] = await send(rig, [later("job", { jobId, delayMs: 5 })]);
        const { mock } = t.mock.method(References.prototype, "resolve");
        await (await rig.consumers.jobs()).stateOf(KEY, job, CALLER);
        const found = await mock.calls[0]?.result;
        assert.ok(found?.kind === "pending" && !found.mayHaveChanged());
        await end(rig, job);
        assert.equal(found.mayHaveChanged(), true);
      }));
  }
}

test("the lookup of a delayed job that is not in memory is stale once it is cancelled", (t) =>
  withRig(async (rig) => {
    await rig.failOver(SMALL);
    const changes = Array.from({ length: 20 }, (_, at) => later("job", { delayMs: 5 + at }));
    const job = (await send(rig, changes)).at(-1) ?? assert.fail();
    const { mock } = t.mock.method(References.prototype, "resolve");
    assert.equal(await (await rig.consumers.jobs()).cancel(KEY, job, CALLER), true);
    const found = await mock.calls[0]?.result;
    assert.ok(found?.kind === "pending" && found.mayHaveChanged());
  }));

test("a receipt does not refer to a record of a recreated topic", () =>
  withRig(async (rig) => {
    const [job = assert.fail()] = await send(rig, [later("job", { jobId: "a" })]);
    const stateOf = async () =>
      (await (await rig.consumers.jobs()).stateOf(KEY, job, CALLER)).state;
    assert.equal(await stateOf(), "waiting");
    await rig.deleteTopic(KEY.topic);
    await send(rig, [later("job", { jobId: "a" })]);
    assert.equal(await stateOf(), "unknown");
  }));

test("a receipt of an entry that the log has lost refers to no job", (t) =>
  withRig(async (rig) => {
    const [appended, delayed] = await send(rig, [
      later("job", { jobId: "a" }),
      later("job", { delayMs: 5 }),
    ]);
    await send(rig, [{ id: delayed?.id, cancel: true }]);
    const jobs = await rig.consumers.jobs();
    const states = () =>
      Promise.all(
        [appended, delayed].map(
          async (job) => (await jobs.stateOf(KEY, job ?? assert.fail(), CALLER)).state,
        ),
      );
    assert.deepEqual(await states(), ["waiting", "cancelled"]);
    t.mock.method(rig.topics, "hasEntry", () => false);
    assert.deepEqual(await states(), ["unknown", "unknown"]);
  }));
