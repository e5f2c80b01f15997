import assert from "node:assert/strict";
import { test } from "node:test";
import type { WorkResult } from "#base";
import { later, send } from "../testing/delays.ts";
import { addJob, die, holderOf } from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { GroupEndings } from "./group-endings.ts";
import { JobEndings } from "./job-endings.ts";
import * as limits from "./limits.ts";

/** Lets each group finish the job "done" and reject a later one. Returns a result that uses that id again. */
async function reuseBesideLetters(rig: Rig, groups: readonly string[]): Promise<WorkResult> {
  await send(rig, [later("job", { jobId: "done" }), later("job", { jobId: "dead" })]);
  for (const group of groups) {
    const leases = await rig.lease({ group, waitMs: 30_000 });
    const results = leases.map((lease, at) => resultOf(lease, at === 0 ? "done" : "reject"));
    await rig.work({ group, results });
    const jobs = await rig.consumers.jobs();
    await rig.until(() => jobs.groupOf({ ...KEY, group })?.laneCount === 0);
  }
  await rig.produce(["input"]);
  const outputs = [{ topic: KEY.topic, record: { value: null }, delay: { jobId: "done" } }];
  return resultOf(await rig.leaseOne(), "done", { outputs });
}

test("an output can reuse an id while several groups are redriving", () =>
  withRig(async (rig) => {
    const groups = [KEY.group, "audit"];
    const result = await reuseBesideLetters(rig, groups);
    for (const group of groups) await rig.consumers.table?.redrive({ ...KEY, group });
    assert.notDeepEqual(await rig.report(result), ["UNAVAILABLE"]);
    const log = rig.topics.partition({ topic: KEY.topic, partition: 0 });
    await rig.until(() => log?.highWatermark === 4, 100);
  }));

test("a result waits, and does not fail, if dead letters must be read to decide about its output's id", (t) =>
  withRig(async (rig) => {
    const result = await reuseBesideLetters(rig, [KEY.group]);
    // This is what the round sees if a redrive begins after the call was prepared.
    const reading = t.mock.method(GroupEndings.prototype, "of", () => Promise.resolve());
    assert.deepEqual(await rig.report(result), ["RESOURCE_EXHAUSTED"]);
    await rig.pass(1_000);
    reading.mock.restore();
    const log = rig.topics.partition({ topic: KEY.topic, partition: 0 });
    await rig.until(() => log?.highWatermark === 4, 100);
  }));

test("each redrive has its dead letters read, even after an earlier one", () =>
  withRig(async (rig) => {
    for (const [offset, jobId] of ["a", "b"].entries()) {
      await addJob(rig, jobId);
      await die(rig);
      await rig.consumers.table?.redrive(KEY);
      assert.equal(await holderOf(rig, jobId), offset);
      await rig.report(resultOf(await rig.leaseOne({ waitMs: 30_000 })));
    }
  }));

for (const removal of ["deleted", "erased"]) {
  test(`a redriven job has ended once its dead letter is ${removal}`, () =>
    withRig(async (rig) => {
      await addJob(rig, "a");
      await die(rig);
      await rig.consumers.table?.redrive(KEY);
      assert.equal(await holderOf(rig, "a"), 0);
      const letters = { topic: DEAD_TOPIC, partition: 0 };
      if (removal === "deleted") await rig.replica.retention.removeBefore(letters, 1);
      else await rig.replica.eraser.eraseRecords(letters, { from: 0, to: 1 });
      assert.equal(await holderOf(rig, "a"), undefined);
    }));
}

test("a delayed job below the floor is gone, even if the log has forgotten its erasure", () => {
  const records = { reader: { isErased: () => false }, table: { floor: { atMs: 10 } } };
  const endings = new JobEndings({} as never, KEY.topic, records as never);
  const job = { stage: "delayed", partition: 0, offset: 0, keyHash: 0, holdsId: true } as const;
  assert.deepEqual(
    [9, 10].map((atMs) => endings.of({ ...job, atMs })),
    ["gone", "unfinished"],
  );
});

test("the groups of a topic's deleted predecessor hold no id", () => {
  const log = { topicId: 2, lowestOffset: 0, isErased: () => false };
  const host = {
    deps: { topics: { partition: () => log }, kafkaGroups: { behind: () => undefined } },
    groups: { reading: () => [{ topicId: 1 }, { topicId: 2 }] },
    progress: {
      ends: { of: (group: { topicId: number }) => (group.topicId === 2 ? "ended" : "queued") },
    },
  };
  const endings = new JobEndings(host as never, KEY.topic, {} as never);
  const job = {
    stage: "appended",
    partition: 0,
    offset: 0,
    keyHash: 0,
    holdsId: true,
    atMs: 0,
  } as const;
  assert.equal(endings.of(job), "ended");
});

test("a topic whose many groups make reviews slow does not block the leader", (t) =>
  withRig(async (rig) => {
    let busyMs = 0;
    let committed = 0;
    const behind = (_: unknown, offset: number): string | undefined => {
      if (offset <= committed) busyMs += 1;
      return committed < offset ? "kafka" : undefined;
    };
    await rig.failOver({ kafkaGroups: { loaded: () => Promise.resolve(), behind } });
    const monotonic = rig.clock.monotonic.bind(rig.clock);
    t.mock.method(rig.clock, "monotonic", () => monotonic() + busyMs);
    await send(
      rig,
      Array.from({ length: 500 }, (_, at) => later("job", { jobId: `a${at}` })),
    );
    committed = 500;
    await rig.pass(1_000);
    assert.ok(busyMs > 0 && busyMs < 10 * limits.reviewMsMax, `${busyMs} ms`);
  }));
