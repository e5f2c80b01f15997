import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC, Deferred, ProglogError } from "#base";
import { DelayedTopic } from "./delays/delayed-topic.ts";
import * as limits from "./limits.ts";
import { later, released, send, storeOf } from "./testing/delays.ts";
import { addJob, statesOfIds } from "./testing/jobs.ts";
import { KEY, offsetsOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const TOO_OLD = new ProglogError("UNAVAILABLE", "a member is too old");

async function belowLevel(rig: Rig) {
  const level = {
    mayRise: false,
    hasRisen: false,
    raises: 0,
    isReached: (): boolean => level.hasRisen,
    raise: (): Promise<void> => {
      level.raises += 1;
      level.hasRisen = level.mayRise;
      return level.hasRisen ? Promise.resolve() : Promise.reject(TOO_OLD);
    },
  };
  await rig.failOver({ level });
  return level;
}

function untilSettled(rig: Rig, promise: Promise<unknown>, stepMs = 0): Promise<void> {
  let isSettled = false;
  const settle = (): boolean => (isSettled = true);
  void promise.then(settle, settle);
  return rig.until(() => isSettled, stepMs);
}

test("a log without jobs does not raise its level", () =>
  withRig(async (rig) => {
    const level = await belowLevel(rig);
    await rig.produce(["a"]);
    rig.clock.advance(10 * limits.consumerSweepMs);
    rig.consumers.followClock();
    await rig.consumers.settle();
    await rig.consumers.rewrite();
    await rig.until(() => rig.consumers.activity([])?.isBusy === false);
    assert.deepEqual([level.raises, rig.topics.named(CONSUMERS_TOPIC)], [0, undefined]);
  }));

test("while the level cannot rise, calls are rejected and no record is written", (t) =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    const level = await belowLevel(rig);
    const appends = t.mock.method(rig, "appending");
    for (const call of [
      () => rig.lease(),
      () => addJob(rig, "a"),
      () => addJob(rig, "b", { delayMs: 5 }),
    ]) {
      await assert.rejects(call(), { code: "UNAVAILABLE", message: /too old/ });
      rig.clock.advance(limits.levelRetryMs);
    }
    assert.deepEqual([appends.mock.callCount(), rig.topics.named(CONSUMERS_TOPIC)], [0, undefined]);
    level.mayRise = true;
    assert.deepEqual(offsetsOf(await rig.lease()), [0]);
    assert.equal((await addJob(rig, "a")).duplicate, false);
  }));

test("a leader with stored jobs serves lookups, and keeps asking for the level", (t) =>
  withRig(async (rig) => {
    await addJob(rig, "a");
    await addJob(rig, "due", { delayMs: 5 });
    await rig.leaseOne({ settings: { leaseMs: 1_000 } });
    const appends = t.mock.method(rig, "appending");
    const level = await belowLevel(rig);
    await rig.until(() => level.raises > 8, limits.levelRetryMs);
    const pause = (await rig.consumers.loaded()).change({ ...KEY, paused: true });
    rig.clock.advance(limits.levelRetryMs);
    await assert.rejects(pause, /too old/);
    assert.deepEqual(
      [await statesOfIds(rig, "a"), await rig.consumers.rewrite()],
      ["active", false],
    );
    assert.equal(appends.mock.callCount(), 0);
    level.mayRise = true;
    await rig.until(() => level.hasRisen, limits.levelRetryMs);
    await released(rig, 2);
    assert.deepEqual(offsetsOf(await rig.lease()), [0, 1]);
  }));

test("a failed read of delayed records is retried while the level cannot rise", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("a", { delayMs: 60_000 })]);
    await belowLevel(rig);
    const read = t.mock.method(storeOf(rig), "read", () =>
      Promise.reject(new ProglogError("UNAVAILABLE", "the archive is unreachable")),
    );
    await assert.rejects(rig.consumers.delayed(KEY.topic), /unreachable/);
    read.mock.restore();
    const listed = rig.consumers.delayed(KEY.topic);
    await untilSettled(rig, listed, limits.delayRetryMs);
    assert.equal((await listed).count, 1);
  }));

for (const outcome of ["fails", "succeeds"]) {
  test(`while the level cannot rise, a lookup fails if its topic is deleted during a read that ${outcome}`, (t) =>
    withRig(async (rig) => {
      await send(rig, [later("a", { delayMs: 60_000 })]);
      await belowLevel(rig);
      const store = storeOf(rig);
      const batches = await store.read(0, 1_000);
      const held = new Deferred<typeof batches>();
      const read = t.mock.method(store, "read", () => held.promise);
      const listed = assert.rejects(rig.consumers.delayed(KEY.topic), { code: "UNKNOWN_LOG" });
      await rig.until(() => read.mock.callCount() > 0);
      await rig.deleteTopic(KEY.topic);
      if (outcome === "succeeds") held.resolve(batches);
      else held.reject(new ProglogError("UNAVAILABLE", "the segment is gone"));
      await untilSettled(rig, listed);
      await listed;
    }));
}

test("a due record that was read before a failed raise is released once the level rises", (t) =>
  withRig(async (rig) => {
    await send(rig, [later("due", { delayMs: 5 })]);
    const level = await belowLevel(rig);
    const advances = t.mock.method(DelayedTopic.prototype, "advance").mock;
    await rig.consumers.delayed(KEY.topic);
    const { fetched } = advances.calls[0]?.this as DelayedTopic;
    await rig.until(() => fetched.length > 0, 5);
    const { raises } = level;
    await rig.until(() => level.raises > raises, limits.levelRetryMs);
    level.mayRise = true;
    await rig.until(() => level.hasRisen, limits.levelRetryMs);
    assert.equal(await released(rig, 1), "due");
  }));
