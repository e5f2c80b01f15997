import assert from "node:assert/strict";
import { test } from "node:test";
import {
  describedSettings,
  encodeBatch,
  expiryOf,
  settingsOfCopy,
  settingsOfExpiry,
  sourcesOf,
} from "#base";
import type { RecordInput, TopicSettings } from "#base";
import { Dispatcher } from "#groups/consumers/core";
import { isEmptied } from "#storage/log";
import { DeadTopics } from "./dead-topics.ts";
import { notLeader } from "../leadership.ts";
import type { Dependencies } from "../options.ts";
import { bytes, DEAD_TOPIC, KEY, offsetsOf, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

const DAY_MS = 86_400_000;
const DENIED = { code: "PERMISSION_DENIED", message: /orders\.billing\.dead.*another name/ };

async function append(rig: Rig, record: RecordInput): Promise<void> {
  const to = { topic: DEAD_TOPIC, partition: 0, create: true };
  await rig.topics.appendBatch(encodeBatch([record], { nowMs: 1 }), { to });
}

/** Without any note. */
function createAsReleased(rig: Rig): Promise<void> {
  return rig.replica.appends.changeTopic({ kind: "create", name: DEAD_TOPIC, isOfServer: true });
}

function set(rig: Rig, name: string, settings: TopicSettings): Promise<void> {
  return rig.replica.appends.changeTopic({ kind: "set", name, settings });
}

async function rejectOne(rig: Rig, record: string | RecordInput = "a"): Promise<void> {
  const before = rig.counts["dead"] ?? 0;
  await rig.produce([record]);
  await rig.report(resultOf(await rig.leaseOne({ waitMs: 30_000 }), "reject"));
  await rig.until(() => (rig.counts["dead"] ?? 0) > before);
}

function expiryIn(rig: Rig): ReturnType<typeof expiryOf> {
  return expiryOf(rig.topics.named(DEAD_TOPIC)?.settings ?? {});
}

async function deleteGroup(rig: Rig): Promise<void> {
  await (await rig.consumers.loaded()).delete(KEY);
}

function shownSettings(rig: Rig): TopicSettings {
  return describedSettings(rig.topics.named(DEAD_TOPIC)?.settings ?? {}).settings;
}

test("a client's topic gets letters only while the owner of the group may produce to it", () =>
  withRig(async (rig) => {
    let isAllowed = false;
    await rig.failOver({ mayProduce: () => isAllowed });
    await rig.produce(["a", "a"]);
    const lease = await rig.leaseOne();
    await append(rig, { value: bytes("card") });
    await rig.report(resultOf(lease, "reject"));
    await rig.until(() => rig.events.includes("consumer.dead-topic-failed"));
    const table = await rig.consumers.loaded();
    await assert.rejects(table.redrive(KEY), DENIED);
    await assert.rejects(table.skip(KEY, { topic: "orders", partition: 0, offset: 0 }), DENIED);
    assert.deepEqual([rig.summary.deadRecords, (await rig.read(DEAD_TOPIC)).length], [0, 1]);
    assert.deepEqual(sourcesOf(DEAD_TOPIC, rig.topics), ["orders"]);

    isAllowed = true;
    rig.clock.advance(5_000);
    const next = await rig.leaseOne({ waitMs: 30_000 });
    assert.deepEqual([offsetsOf([next]), rig.summary.deadRecords], [[1], 2]);
    assert.deepEqual([sourcesOf(DEAD_TOPIC, rig.topics), shownSettings(rig)], [["orders"], {}]);

    isAllowed = false;
    await rig.report(resultOf(next, "reject"));
    await rig.pass(5_000);
    assert.equal((await rig.read(DEAD_TOPIC)).length, 2);
    // An administrator of the topic gives it to the group.
    await set(rig, DEAD_TOPIC, { "proglog.sources": "orders" });
    await rig.until(() => rig.summary.deadRecords === 3, 100);
  }));

test("a topic of 0.3.0 serves its group, and a new one only if it has letters of that name", () =>
  withRig(async (rig) => {
    await rig.failOver({ mayProduce: () => false });
    await set(rig, "orders", { "retention.ms": String(DAY_MS) });
    await rig.work();
    await createAsReleased(rig);
    await rejectOne(rig);
    await deleteGroup(rig);
    assert.deepEqual(rig.topics.named(DEAD_TOPIC)?.settings, {});
    await rig.work();

    await rejectOne(rig, { value: new Uint8Array(2 ** 20) });
    await rig.replica.retention.removeBefore({ topic: DEAD_TOPIC, partition: 0 }, 1);
    await deleteGroup(rig);
    await rig.work();

    await deleteGroup(rig);
    await rig.deleteTopic(DEAD_TOPIC);
    await createAsReleased(rig);
    await append(rig, { value: bytes("card") });
    await assert.rejects(rig.work(), DENIED);
    await rig.failOver();
    await rig.work();
  }));

test("the letters of a deleted group get the retention of their source, until it returns", () =>
  withRig(async (rig) => {
    await rejectOne(rig);
    const own = { "proglog.sources": "orders" };
    await deleteGroup(rig);
    assert.equal(expiryIn(rig), undefined, "the source keeps everything");

    for (const [settings, keptDays] of [
      [{ "retention.bytes": "1000000" }, 14],
      [{ "retention.ms": String(DAY_MS) }, 14],
      [{ "retention.ms": String(30 * DAY_MS) }, 30],
    ] as const) {
      await set(rig, "orders", settings);
      await rig.work();
      await rig.until(() => expiryIn(rig) === undefined);
      assert.deepEqual([shownSettings(rig), rig.summary.deadKeptMs], [own, keptDays * DAY_MS]);
      rig.clock.advance(100 * DAY_MS);
      await deleteGroup(rig);
      assert.equal(expiryIn(rig)?.keptMs, keptDays * DAY_MS);
      const shown = shownSettings(rig);
      assert.deepEqual(shown, {
        ...own,
        "retention.ms": String(keptDays * DAY_MS),
        "proglog.derived.retention.start": new Date(expiryIn(rig)?.atMs ?? 0).toISOString(),
      });
      assert.deepEqual(settingsOfCopy(shown), own, "a mirror would keep it");
      // As a tool does that writes back what it has read.
      await set(rig, DEAD_TOPIC, shown);
      const stored = rig.topics.named(DEAD_TOPIC)?.settings ?? {};
      assert.equal(stored["retention.ms"], undefined);
      assert.deepEqual(shownSettings(rig), shown);
      await rig.failOver();
    }

    await set(rig, DEAD_TOPIC, { "retention.ms": "-1" });
    assert.equal(expiryIn(rig), undefined);
    await rig.work();
    await deleteGroup(rig);
    assert.deepEqual(shownSettings(rig), { ...own, "retention.ms": "-1" }, "an operator's choice");
  }));

test("an operator ends the expiry by removing or changing the retention that is shown", async () => {
  for (const [given, stored] of [
    ["", "-1"],
    ["5000", "5000"],
  ] as const) {
    await withRig(async (rig) => {
      await set(rig, "orders", { "retention.ms": String(DAY_MS) });
      await rejectOne(rig);
      await deleteGroup(rig);
      await set(rig, DEAD_TOPIC, { "retention.ms": given });
      assert.equal(expiryIn(rig), undefined);
      assert.deepEqual(shownSettings(rig), { "proglog.sources": "orders", "retention.ms": stored });
    });
  }
});

test("erased letters are not counted as letters to handle", () =>
  withRig(async (rig) => {
    const letters = { topic: DEAD_TOPIC, partition: 0 };
    for (let count = 0; count < 4; count++) await rejectOne(rig);
    await rig.replica.eraser.eraseRecords(letters, { from: 0, to: 2 });
    assert.equal(rig.summary.deadRecords, 2);
    await rig.replica.retention.removeBefore(letters, 1);
    assert.equal(rig.summary.deadRecords, 2);
    await rig.replica.eraser.eraseRecords(letters, { from: 3, to: 4 });
    assert.equal(rig.summary.deadRecords, 1);
  }));

test("a leader confirms the due expiry of an earlier one only if the group is absent", () =>
  withRig(async (rig) => {
    await rejectOne(rig);
    const { term } = rig.topics.servers();
    const inherit = async (): Promise<void> => {
      const atMs = Math.floor(rig.clock.now());
      const settings = settingsOfExpiry({ atMs, keptMs: 60_000, term: term - 1 });
      await rig.replica.appends.changeTopic({
        kind: "set",
        name: DEAD_TOPIC,
        settings,
        isOfServer: true,
      });
      assert.equal(expiryIn(rig)?.term, term - 1);
      await rig.failOver();
    };
    // The group exists again, but the expiry is still stored.
    await inherit();
    await rig.until(() => expiryIn(rig) === undefined);

    await deleteGroup(rig);
    await inherit();
    await rig.until(() => expiryIn(rig)?.term === term, 1_000);

    await rig.replica.retention.removeBefore({ topic: DEAD_TOPIC, partition: 0 }, 1);
    assert.ok(isEmptied(rig.replica.topicTable.named(DEAD_TOPIC) ?? assert.fail()));
  }));

test("a topic without its group takes the group's slot in the share of its owner", () =>
  withRig(async (rig) => {
    await rig.work({}, { subject: "reader" });
    await rejectOne(rig);
    await deleteGroup(rig);
    // As on the next leader.
    const core = new Dispatcher();
    const deadTopics = new DeadTopics(core, { topics: rig.topics } as unknown as Dependencies);
    assert.deepEqual([core.groupShares.largest, core.groupShares.total], ["reader", 1]);
    const create = (name: string) => {
      const value = { name, topic: "orders", topicId: 1, owner: "reader", epoch: 1 };
      return deadTopics.creating(value, () => core.create({ ...value, order: "key" }, [0]));
    };
    core.groupShares.add("reader", 7_499);
    assert.throws(() => create("other"), /quota for groups.*dead-letter topics/);
    const group = create(KEY.group);
    core.delete(group);
    deadTopics.follow(group);
    assert.throws(() => create("other"), /quota for groups/);
    await rig.deleteTopic(DEAD_TOPIC);
    deadTopics.sweep();
    create("other");
  }));

test("the letters of a group that ends with its source get the last retention of that", async () => {
  for (const isReplaced of [false, true]) {
    await withRig(async (rig) => {
      const stored = () => rig.topics.named(DEAD_TOPIC)?.settings;
      await set(rig, "orders", { "retention.ms": String(20 * DAY_MS) });
      await rejectOne(rig);
      if (isReplaced) {
        const before = stored();
        await set(rig, "orders", { "retention.ms": String(30 * DAY_MS) });
        await rig.until(() => stored() !== before, 100);
        rig.consumers.close();
      }
      await rig.deleteTopic("orders");
      if (isReplaced) {
        await rig.createTopic("orders");
        await rig.failOver();
      }
      await rig.until(() => expiryIn(rig) !== undefined, 100);
      assert.equal(expiryIn(rig)?.keptMs, (isReplaced ? 30 : 20) * DAY_MS);
    });
  }
});

test("the next leader starts the expiry if the leader fails after the deletion of the group", () =>
  withRig(async (rig) => {
    await set(rig, "orders", { "retention.ms": String(DAY_MS) });
    await rejectOne(rig);
    await rig.failOver({ changeTopic: () => Promise.reject(notLeader()) });
    await set(rig, "orders", { "retention.ms": String(30 * DAY_MS) });
    await assert.rejects(deleteGroup(rig), /was deleted, but/);
    await rig.failOver();
    await rig.until(() => expiryIn(rig) !== undefined);
    assert.equal(expiryIn(rig)?.keptMs, 30 * DAY_MS);
  }));

test("letters stay if their source had no retention when the group ended", () =>
  withRig(async (rig) => {
    await set(rig, "orders", { "retention.ms": String(DAY_MS) });
    await rejectOne(rig);
    await set(rig, "orders", { "retention.ms": "-1" });
    await deleteGroup(rig);
    await set(rig, "orders", { "retention.ms": String(DAY_MS) });
    const changes: unknown[] = [];
    await rig.failOver({ changeTopic: (change) => Promise.resolve(void changes.push(change)) });
    assert.deepEqual([changes, expiryIn(rig)], [[], undefined]);
  }));

async function recreate(rig: Rig): Promise<void> {
  await rig.deleteTopic("orders");
  await rig.createTopic("orders");
}

async function lettersIn(rig: Rig): Promise<unknown[]> {
  const { lowestOffset = 0 } = rig.topics.partition({ topic: DEAD_TOPIC, partition: 0 }) ?? {};
  const letters = (await rig.read(DEAD_TOPIC)).filter(({ offset }) => offset >= lowestOffset);
  return letters.map(({ value }) => textOf(value));
}

test("the group of a recreated topic begins without dead letters", () =>
  withRig(async (rig) => {
    await rejectOne(rig, "first");
    for (const value of ["second", "third"]) {
      await recreate(rig);
      await rig.work();
      assert.equal(rig.summary.deadRecords, 0);
      await rejectOne(rig, value);
      assert.deepEqual(await lettersIn(rig), [value]);
    }
  }));

test("letters outlive their topic, and the next leader deletes them if it was recreated", () =>
  withRig(async (rig) => {
    await rejectOne(rig);
    await rig.deleteTopic("orders");
    await rig.failOver();
    await rig.failOver({ deleteBefore: () => Promise.reject(notLeader()) });
    assert.deepEqual(await lettersIn(rig), ["a"]);
    await rig.createTopic("orders");
    await assert.rejects(rig.work(), { code: "NOT_LEADER" });
    await rig.failOver();
    const letters = rig.topics.partition({ topic: DEAD_TOPIC, partition: 0 });
    await rig.until(() => letters?.lowestOffset === 1);
  }));

test("of the letters that 0.9.0 has mixed, only those of the earlier topic are deleted", () =>
  withRig(async (rig) => {
    // One read cannot return them all.
    for (let count = 0; count < 3; count++) {
      await rejectOne(rig, { value: new Uint8Array(2 ** 19) });
    }
    const [old = assert.fail()] = await rig.read(DEAD_TOPIC);
    await rig.failOver({ deleteBefore: () => Promise.resolve() });
    await recreate(rig);
    await rejectOne(rig, "new");
    // An earlier job that was redriven, and has died again.
    await append(rig, { value: bytes("again"), headers: old.headers });
    await rig.failOver();
    await rig.until(() => rig.summary.deadRecords < 5);
    assert.deepEqual(await lettersIn(rig), ["new", "again"]);
  }));

test("a client's topic with the name of a dead-letter topic keeps its records", async () => {
  for (const settings of [{}, { "proglog.sources": "orders" }]) {
    await withRig(async (rig) => {
      await rejectOne(rig);
      await rig.deleteTopic(DEAD_TOPIC);
      await rig.replica.appends.changeTopic({ kind: "create", name: DEAD_TOPIC, settings });
      await append(rig, { value: bytes("card") });
      await rejectOne(rig, "b");
      await recreate(rig);
      await rig.work();
      assert.deepEqual(await lettersIn(rig), ["card", "b"]);
    });
  }
});
