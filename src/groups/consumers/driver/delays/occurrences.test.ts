import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMER_ORDERS, encodeBatch } from "#base";
import type { PendingMessage } from "#base";
import { later, released, send, SMALL, storeOf } from "../testing/delays.ts";
import { die, finish } from "../testing/jobs.ts";
import { bytes, KEY, resultOf, type Rig, withRig } from "../testing/rig.ts";
import { encodeFloor, encodePending, keyOf } from "./stored.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const CALLER = { subject: "" };
const HOURLY = { id: "job", cron: "0 * * * *", overlap: "skip" };

/** Waits until the schedule has this time. */
async function dueAt(rig: Rig, atMs: number, id = "job"): Promise<PendingMessage> {
  for (const deadline = AbortSignal.timeout(20_000); ;) {
    deadline.throwIfAborted();
    const found = await rig.consumers.pending("orders", id, CALLER);
    if (found?.atMs === atMs) return found;
    await rig.consumers.settle();
  }
}

/** Passes the next full hour, and resolves with whether the occurrence was left out. */
async function skips(rig: Rig, id = "job"): Promise<boolean> {
  rig.clock.advance(HOUR_MS - (rig.clock.now() % HOUR_MS));
  const { problem } = await dueAt(rig, rig.clock.now() + HOUR_MS, id);
  // The entry with the offset of the occurrence.
  await rig.consumers.settle();
  return problem !== "";
}

for (const order of CONSUMER_ORDERS) {
  for (const key of [null, bytes("k")]) {
    test(`${order}, ${key ? "a" : "no"} key: occurrences are left out until the group has finished one`, () =>
      withRig(async (rig) => {
        const schedule = { record: { key, value: bytes("job") }, ...HOURLY };
        await rig.lease({ settings: { order } });
        await send(rig, [schedule]);
        assert.deepEqual([await skips(rig), await skips(rig)], [false, true]);
        await rig.failOver();
        await send(rig, [schedule]);
        assert.equal(await skips(rig), true);
        await rig.report(resultOf(await rig.leaseOne(), "release", { delayMs: HOUR_MS }));
        assert.equal(await skips(rig), true);
        await rig.report(resultOf(await rig.leaseOne()));
        assert.equal(await skips(rig), false);
        assert.equal(await released(rig, 2), "job job");
      }));
  }
}

test("other unfinished records hold up no schedule, also those of the same entry", () =>
  withRig(async (rig) => {
    await rig.produce(["stuck"]);
    await send(
      rig,
      ["first", "job", "last"].map((id) => later(id, { ...HOURLY, id })),
    );
    await skips(rig);
    await rig.failOver();
    const own = (await rig.lease()).find(({ records }) => records[0]?.offset === 2);
    await rig.report(resultOf(own ?? assert.fail()));
    assert.equal(await skips(rig), false);
    assert.equal(await released(rig, 5), "stuck first job last job");
  }));

test("no group holds up nothing, a group of Kafka's clients counts, and a deleted occurrence is finished", () =>
  withRig(async (rig) => {
    await send(rig, [later("job", HOURLY)]);
    assert.deepEqual([await skips(rig), await skips(rig)], [false, false]);
    const behind = (_: unknown, offset: number) => (offset === 2 ? "java" : "later");
    await rig.failOver({ kafkaGroups: { loaded: () => Promise.resolve(), behind } });
    assert.equal(await skips(rig), true);
    assert.match((await dueAt(rig, 4 * HOUR_MS)).problem, /"java"/);
    await rig.replica.retention.removeBefore({ topic: "orders", partition: 0 }, 2);
    assert.equal(await skips(rig), false);
  }));

test("if a leader ends before it has stored the offset of an occurrence, the next one stores a range", () =>
  withRig(async (rig) => {
    await send(rig, [later("job", HOURLY)]);
    await rig.produce([{ value: bytes("other") }, { value: bytes("job") }]);
    const terms = {
      ...HOURLY,
      overlap: "skip",
      fromMs: 0,
      previous: { partition: 0, from: 0, keyHash: -1 },
    } as const;
    const pending = encodePending(keyOf("job"), HOUR_MS, { terms, record: { value: null } });
    const stored = encodeBatch([pending, encodeFloor({ atMs: 1, offset: 0 })], { nowMs: 1 });
    await rig.topics.appendBatch(stored, { to: storeOf(rig) });
    const { highWatermark } = storeOf(rig);
    await rig.failOver();
    await rig.until(() => storeOf(rig).highWatermark > highWatermark);
    await rig.report(resultOf(await rig.leaseOne()));
    assert.equal(await skips(rig), true);
    await rig.report(resultOf(await rig.leaseOne()));
    await rig.produce(["later"]);
    assert.equal(await skips(rig), false);
  }));

const WAITING = { ...HOURLY, overlap: "wait" };

for (const order of CONSUMER_ORDERS) {
  for (const key of [null, bytes("k")]) {
    test(`${order}, ${key ? "a" : "no"} key: with "wait", one occurrence waits behind the running one`, () =>
      withRig(async (rig) => {
        const settings = { order, leaseMs: HOUR_MS };
        await rig.lease({ settings });
        const schedule = { record: { key, value: bytes("job") }, id: "job", overlap: "wait" };
        await send(rig, [{ ...schedule, everyMs: 1_000 }]);
        assert.deepEqual([await skipsSecond(rig), await skipsSecond(rig)], [false, true]);
        const [first] = await rig.lease({ settings });
        assert.deepEqual([await skipsSecond(rig), await skipsSecond(rig)], [false, true]);
        await rig.failOver();
        assert.deepEqual(await rig.lease({ settings }), []);
        await rig.report(resultOf(first ?? assert.fail()));
        assert.equal(await skipsSecond(rig), true);
        assert.equal((await rig.lease({ settings })).length, 1);
        assert.equal(await skipsSecond(rig), false);
      }));
  }
}

test('with "wait", the occurrences of a tenant take turns too, and one waits', () =>
  withRig(async (rig) => {
    const settings = { queue: true, leaseMs: HOUR_MS };
    await rig.lease({ settings });
    await send(rig, [later("job", { id: "job", everyMs: 1_000, overlap: "wait", tenant: "acme" })]);
    for (let left = 2; left > 0; left--) {
      await skipsSecond(rig);
      assert.equal(await skipsSecond(rig), true);
      const [running] = await rig.lease({ settings });
      assert.deepEqual([await skipsSecond(rig), await skipsSecond(rig)], [false, true]);
      assert.deepEqual(await rig.lease({ settings }), []);
      await rig.failOver();
      assert.deepEqual(await rig.lease({ settings }), []);
      await rig.report(resultOf(running ?? assert.fail()));
    }
  }));

async function skipsSecond(rig: Rig): Promise<boolean> {
  rig.clock.advance(1_000 - (rig.clock.now() % 1_000));
  const { problem } = await dueAt(rig, rig.clock.now() + 1_000);
  await rig.consumers.settle();
  return problem !== "";
}

test('with "wait", an earlier occurrence that is postponed is the one that waits, even after a resend', () =>
  withRig(async (rig) => {
    const schedule = later("job", { id: "job", everyMs: 1_000, overlap: "wait" });
    await send(rig, [schedule]);
    await skipsSecond(rig);
    const first = await rig.leaseOne();
    assert.equal(await skipsSecond(rig), false);
    await rig.report(resultOf(first, "release", { delayMs: HOUR_MS }));
    await finish(rig, 1);
    await send(rig, [schedule]);
    assert.equal(await skipsSecond(rig), true);
  }));

test('with "wait", a redriven earlier occurrence is the one that waits', () =>
  withRig(async (rig) => {
    await rig.work();
    await send(rig, [later("job", WAITING)]);
    await skips(rig);
    await die(rig);
    for (let left = 2; left > 0; left--) {
      assert.equal(await skips(rig), false);
      await finish(rig, 1);
    }
    await rig.consumers.table?.redrive(KEY);
    assert.equal(await skips(rig), true);
    await finish(rig, 1);
    assert.equal(await skips(rig), false);
  }));

test('with "wait", one occurrence waits for the first group, and further readers do not count', () =>
  withRig(async (rig) => {
    const kafkaGroups = { loaded: () => Promise.resolve(), behind: () => "java" };
    await rig.failOver({ kafkaGroups });
    await send(rig, [later("job", WAITING)]);
    assert.deepEqual([await skips(rig), await skips(rig)], [false, true]);
    await finish(rig, 1);
    await rig.work({ group: "audit" });
    assert.equal(await skips(rig), false);
  }));

test("occurrences run together only if their schedule allows it, or they have different schedules", () =>
  withRig(async (rig) => {
    await send(rig, [
      later("a", { ...HOURLY, id: "a" }),
      later("b", { ...HOURLY, id: "b" }),
      later("job", { ...HOURLY, overlap: "allow" }),
    ]);
    assert.deepEqual([await skips(rig), await skips(rig)], [false, false]);
    await released(rig, 6);
    assert.equal((await rig.lease()).length, 4);
  }));

/** Gives the rig a time of day that the result can set apart from the monotonic time. */
async function withWrongClock(
  rig: Rig,
): Promise<{ set(aheadMs: number): void; failOver(): Promise<void> }> {
  let aheadMs = 0;
  const clock = {
    now: () => rig.clock.now() + aheadMs,
    monotonic: () => rig.clock.monotonic(),
    after: rig.clock.after.bind(rig.clock),
  };
  const failOver = (): Promise<void> => rig.failOver({ ...SMALL, clock });
  await failOver();
  const set = (ms: number): void => {
    aheadMs = ms;
    rig.clock.advance(1_000);
  };
  return { set, failOver };
}

for (const isElected of [false, true]) {
  test(`schedules continue after the clock was ahead, ${isElected ? "with a new" : "with the same"} leader`, () =>
    withRig(async (rig) => {
      const clock = await withWrongClock(rig);
      const ids = Array.from({ length: 7 }, (_, at) => `${at}`);
      await send(
        rig,
        ids.map((id) => later(id, { id, cron: "@hourly" })),
      );
      await send(rig, [later("daily", { id: "daily", cron: "0 1 * * *" })]);
      clock.set(DAY_MS - HOUR_MS);
      await released(rig, 8);
      await send(rig, [
        later("new", { id: "new", cron: "@hourly" }),
        later("moved", { id: "moved", cron: "@hourly" }),
      ]);
      await rig.consumers.reschedule("orders", { id: "moved", atMs: 9 * DAY_MS }, CALLER);
      if (isElected) rig.consumers.close();
      clock.set(0);
      if (isElected) await clock.failOver();
      for (const id of [...ids, "daily", "new"]) await dueAt(rig, HOUR_MS, id);
      rig.clock.advance(HOUR_MS);
      await released(rig, 17);
      await dueAt(rig, 9 * DAY_MS, "moved");
    }));
}

test("after a small step back, an occurrence that has come early is not repeated", () =>
  withRig(async (rig) => {
    const clock = await withWrongClock(rig);
    await send(rig, [
      later("hourly", { id: "job", cron: "@hourly" }),
      later("often", { id: "often", cron: "*/20 * * * *" }),
    ]);
    clock.set(HOUR_MS);
    await released(rig, 2);
    clock.set(0);
    // Both are in one step of the review.
    await dueAt(rig, HOUR_MS / 3, "often");
    await rig.consumers.settle();
    assert.equal((await rig.consumers.pending("orders", "job", CALLER))?.atMs, 2 * HOUR_MS);
  }));

test("a dead occurrence holds up its schedule only while it is redriven, even if its record is deleted", () =>
  withRig(async (rig) => {
    await rig.work();
    await send(rig, [later("job", HOURLY)]);
    await skips(rig);
    await die(rig);
    await rig.consumers.table?.redrive(KEY);
    assert.equal(await skips(rig), true);
    await rig.replica.retention.removeBefore({ topic: KEY.topic, partition: 0 }, 1);
    await rig.failOver();
    assert.equal(await skips(rig), true);
    await die(rig);
    assert.equal(await skips(rig), false);
    await rig.consumers.table?.redrive(KEY);
    await finish(rig, 1);
    assert.equal(await skips(rig), false, "only the latest occurrence counts");
  }));
