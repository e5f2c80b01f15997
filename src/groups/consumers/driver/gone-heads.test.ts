import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC, HELD_TOPIC } from "#base";
import { COMPACT_AT_ONCE, compactWhole } from "../../../cluster/replica/testing/compacted.ts";
import { errorsOf } from "./testing/jobs.ts";
import { KEY, offsetsOf, resultOf, textOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

const OF = { topic: KEY.topic, partition: 0 };
const HOUR_MS = 3_600_000;

const REMOVALS: Readonly<Record<string, (rig: Rig) => Promise<void>>> = {
  erased: ({ replica }) => replica.eraser.eraseRecords(OF, { from: 0, to: 1 }),
  deleted: ({ replica }) => replica.retention.removeBefore(OF, 1),
  replaced: async ({ replica }) => {
    await replica.appends.changeTopic({ kind: "set", name: KEY.topic, settings: COMPACT_AT_ONCE });
    await compactWhole(replica, KEY.topic);
  },
};

/** The keys of the internal records that have a text. */
async function storedWith(rig: Rig, text: string): Promise<(string | undefined)[]> {
  const topics = [CONSUMERS_TOPIC, HELD_TOPIC].filter((name) => rig.topics.named(name));
  const records = (await Promise.all(topics.map((name) => rig.read(name)))).flat();
  return records.filter(({ value }) => textOf(value)?.includes(text)).map(({ key }) => textOf(key));
}

for (const [how, remove] of Object.entries(REMOVALS)) {
  for (const [order, outcome] of [
    ["key", "fail"],
    ["partition", "release"],
  ] as const) {
    test(`a record that is ${how} after a ${outcome} frees its ${order} before the delay ends`, () =>
      withRig(async (rig) => {
        await rig.produce(["a", "a"]);
        const lease = await rig.leaseOne({ settings: { order } });
        await rig.report(resultOf(lease, outcome, { delayMs: HOUR_MS }));
        assert.deepEqual(await rig.lease(), []);
        await remove(rig);
        const next = await rig.leaseOne({ waitMs: 10_000 });
        assert.deepEqual([offsetsOf([next]), next.attempt], [[1], 1]);
      }));
  }
}

test("a record that a round keeps waits for its next attempt", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b", "b"]);
    await rig.report(resultOf(await rig.leaseOne(), "fail", { delayMs: HOUR_MS, error: "no" }));
    await rig.pass(1);
    await REMOVALS["replaced"]?.(rig);
    assert.deepEqual(offsetsOf(await rig.lease({ waitMs: 10_000 })), [2]);
    assert.deepEqual(await errorsOf(rig), ["no", ""]);
  }));

test("a handler keeps its key after the erasure of its record, and its error is not stored", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "a"]);
    const lease = await rig.leaseOne();
    await REMOVALS["erased"]?.(rig);
    await rig.consumers.settle();
    assert.deepEqual(await rig.lease(), []);
    await rig.report(resultOf(lease, "fail", { delayMs: HOUR_MS, error: "secret" }));
    assert.deepEqual(offsetsOf(await rig.lease({ waitMs: 10_000 })), [1]);
    assert.deepEqual(await storedWith(rig, "secret"), []);
  }));

test("an error is stored once, apart from the state, which stays valid without it", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "b"]);
    const [a, b] = await rig.lease();
    assert.ok(a && b);
    const fail = { delayMs: HOUR_MS, error: "secret" };
    await rig.report(resultOf(a, "fail", fail), resultOf(b, "fail", { ...fail, error: "other" }));
    // These change both lanes again.
    await rig.produce(["a", "b"]);
    assert.deepEqual(await rig.lease(), []);
    const topicId = rig.topics.named(KEY.topic)?.id;
    assert.deepEqual(await storedWith(rig, "secret"), [`${topicId}/0/0`]);

    const held = await rig.read(HELD_TOPIC);
    const from = held.findIndex(({ value }) => textOf(value)?.includes("secret"));
    await rig.replica.eraser.eraseRecords(
      { topic: HELD_TOPIC, partition: 0 },
      { from, to: from + 1 },
    );
    await rig.failOver();
    assert.deepEqual(await errorsOf(rig), ["", "other"]);
  }));

test("a group without workers loses the error and the lane of an erased record", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    await rig.report(resultOf(await rig.leaseOne(), "fail", { delayMs: HOUR_MS, error: "secret" }));
    await rig.failOver();
    await REMOVALS["erased"]?.(rig);
    assert.ok(!(await errorsOf(rig)).includes("secret"));
    await rig.until(() => rig.summary.skippedRecords === 1, 100);
    assert.deepEqual([await errorsOf(rig), rig.clock.monotonic() < HOUR_MS], [[], true]);
  }));
