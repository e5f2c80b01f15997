/** Backlog limits, and the topics that low disk space stops first. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { appendTombstones } from "../../src/agent/erasure/tombstones.ts";
import { below, encodeBatch, seededRandom } from "../../src/base/index.ts";
import { Admission } from "../../src/cluster/replica/admission/admission.ts";
import * as limits from "../../src/cluster/replica/limits.ts";
import { later, send } from "../../src/groups/consumers/driver/testing/delays.ts";
import { KEY, resultOf } from "../../src/groups/consumers/driver/testing/rig.ts";
import { KEEP, RESERVE_BYTES, startRoom } from "../support/room.ts";

const LIMITED = { "backlog.bytes.max": "10000" };
const TO = { topic: "orders", partition: 0 };
const times = (count: number, size: number) => Array<number>(count).fill(size);

test("the slowest group's backlog rejects appends to its topic only, until it shrinks", async (t) => {
  const { rig, put, finish, endOf } = await startRoom(t, { orders: LIMITED, clicks: {} });
  await rig.work({ group: "audit" });
  const error = await put("orders", ...times(20, 1_000));
  assert.equal(endOf("orders"), 10);
  assert.deepEqual([error?.code, error?.notAppended], ["RESOURCE_EXHAUSTED", true]);
  assert.equal(await put("clicks", 50_000), undefined);
  await finish("orders", 2);
  assert.deepEqual((await put("orders", 1))?.details, {
    limit: "backlog_bytes",
    topic: "orders",
    group: "audit",
  });
  await rig.consumers.table?.delete({ topic: "orders", group: "audit" });
  assert.match((await put("orders", ...times(9, 1_000)))?.message ?? "", /the group "billing"/);
  assert.equal(endOf("orders"), 12);
  await rig.consumers.table?.delete(KEY);
  assert.equal(await put("orders", 20_000, 1), undefined);
});

test("every kind of append is limited, except for duplicates, cancellations and schedules", async (t) => {
  const { rig, endOf } = await startRoom(t, { orders: LIMITED, clicks: {} });
  const { appends } = rig.replica;
  const record = { value: new Uint8Array(11_000) };
  const stamp = { ...(await appends.createProducer("")), sequence: 0 };
  await send(rig, [later("a", { dedupeId: "a" }), later("b", { id: "b", delayMs: 1_000 })]);
  await appends.append(record, { to: TO, stamp });
  const batchTo = (topic: string) => ({
    to: { topic, partition: 0 },
    batch: encodeBatch([record], { nowMs: 1 }),
  });
  for (const append of [
    () => appends.append(record, { to: TO }),
    () => appends.append(record, { to: TO, stamp: { ...stamp, sequence: 1 } }),
    () => appends.appendRecords([record, record], { to: TO }),
    () => appends.appendAll([batchTo("clicks"), batchTo("orders")]),
    () => send(rig, [later("c", { dedupeId: "c" })]),
    () => send(rig, [later("c", { delayMs: 1 })]),
    () => rig.consumers.reschedule("orders", { id: "b", delayMs: 0 }, { subject: "" }),
  ]) {
    await assert.rejects(append, { message: /backlog\.bytes\.max/, notAppended: true });
  }
  assert.equal((await appends.append(record, { to: TO, stamp })).duplicate, true);
  assert.equal((await send(rig, [later("a", { dedupeId: "a" })]))[0]?.duplicate, true);
  assert.equal(await rig.consumers.tryCancel("orders", "b", { subject: "" }), true);
  await send(rig, [later("d", { id: "d", cron: "0 0 * * *" })]);
  assert.deepEqual([endOf("orders"), endOf("clicks")], [2, 0]);
});

test("validated records are limited too, but the tombstones of an erasure are not", async (t) => {
  const { rig, log, clock, put, endOf } = await startRoom(t, {
    orders: { ...LIMITED, "schema.validation": "value" },
  });
  const { replica } = rig;
  replica.appends.validator = {
    checkBatch: () => Promise.resolve(),
    checkRecords: () => Promise.resolve(new Map()),
  };
  assert.equal((await put("orders", 11_000, 1))?.details["limit"], "backlog_bytes");
  const partition = log.topics.named("orders")?.partitions[0] ?? assert.fail();
  await appendTombstones({ replica, clock, signal: t.signal }, partition, [
    { key: Uint8Array.of(1) },
  ]);
  assert.equal(endOf("orders"), 2);
});

test("simultaneous appends exceed the limit by at most one", async (t) => {
  const { rig, put, endOf } = await startRoom(t, { orders: LIMITED, mails: LIMITED });
  await Promise.allSettled(
    times(40, 3_000).flatMap((size) =>
      rig.topics.append({ value: new Uint8Array(size) }, { to: TO }),
    ),
  );
  await Promise.all(times(40, 3_000).map((size) => put("mails", size)));
  assert.deepEqual([endOf("orders"), endOf("mails")], [4, 4]);
});

test("finished records behind a postponed one are kept, but are no backlog", async (t) => {
  const { rig, put, finish, setFree } = await startRoom(t, { orders: { ...LIMITED, ...KEEP } });
  await put("orders", 3_000);
  await rig.report(resultOf(await rig.leaseOne(), "release", { delayMs: 60_000 }));
  for (const size of times(10, 3_000)) {
    assert.equal(await put("orders", size), undefined);
    await finish("orders", 1);
  }
  await setFree(1.9);
  assert.equal((await put("orders", 1))?.details["limit"], "kept_bytes");
});

test("while the groups load, only a topic that may exceed its limit rejects appends", async (t) => {
  const { rig, put } = await startRoom(t, { orders: LIMITED, mails: LIMITED });
  await put("orders", 11_000);
  rig.consumers.close();
  assert.equal((await put("orders", 1))?.code, "UNAVAILABLE");
  assert.equal(await put("mails", 1), undefined);
});

for (const [title, sizes, isOver] of [
  ["large records behind small finished ones", [...times(60, 1), ...times(3, 9_000)], true],
  ["small records behind large finished ones", [...times(60, 9_000), ...times(3, 1)], false],
] as const) {
  test(`a backlog from before the limit is measured: ${title}`, async (t) => {
    const { rig, put, finish, admission } = await startRoom(t, { orders: {} });
    await put("orders", ...sizes);
    await finish("orders", 60);
    await rig.replica.appends.changeTopic({ kind: "set", name: "orders", settings: LIMITED });
    const rejects = () => admission.room().backlogRejection("orders") !== undefined;
    assert.equal(rejects(), !isOver, "the first estimate is wrong");
    await admission.backlogs.measured;
    assert.equal(rejects(), isOver);
  });
}

for (const fault of ["EIO", "EMFILE", "close"] as const) {
  test(`a measurement that is interrupted by ${fault} ends quietly`, async (t) => {
    const { rig, log, disk, put, finish, admission } = await startRoom(t, { orders: {} });
    await put("orders", ...times(20, 9_000));
    await finish("orders", 1);
    await rig.replica.appends.changeTopic({ kind: "set", name: "orders", settings: LIMITED });
    disk.holds = "read";
    admission.room().backlogRejection("orders");
    await disk.held();
    if (fault === "close") {
      const closed = log.close();
      disk.resume();
      await closed;
    } else {
      disk.inject({ kind: "read", always: true }, { error: fault });
      disk.resume();
    }
    await admission.backlogs.measured;
  });
}

test("a measured size is right within two steps, also after a deletion inside a segment", async (t) => {
  const { rig, log, put } = await startRoom(t, { orders: {} });
  const random = seededRandom(3);
  const partition = log.committedTopics.table.named("orders")?.partitions[0] ?? assert.fail();
  const starts: number[] = [];
  for (let offset = 0; offset < 200; offset++) {
    starts.push(partition.appendedBytes);
    await put("orders", below(random, 5) === 0 ? below(random, 20_000) : 1);
  }
  await rig.replica.retention.removeBefore(TO, 20);
  const { backlogs } = log.retention;
  for (let draw = 0; draw < 100; draw++) {
    const offset = draw === 0 ? 20 : 20 + below(random, 180);
    if (backlogs.estimate(partition, offset, 2_000).errorBytes > 0) {
      await backlogs.measure(partition, offset, 2_000, () => true);
    }
    const { bytes, errorBytes } = backlogs.estimate(partition, offset, 2_000);
    const exact = partition.appendedBytes - (starts[offset] as number);
    assert.ok(Math.abs(bytes - exact) <= 4_000, `${bytes} instead of ${exact} from ${offset}`);
    assert.equal(errorBytes, 0);
  }
});

test("low disk space stops the largest kept backlog, and a smaller one before it fills the disk", async (t) => {
  const { put, setFree } = await startRoom(t, {
    orders: KEEP,
    mails: KEEP,
    idle: KEEP,
    clicks: {},
  });
  const rejecting = async (reserves: number) => {
    await setFree(reserves);
    const topics: string[] = [];
    for (const topic of ["orders", "mails", "idle", "clicks"]) {
      if ((await put(topic, 1)) !== undefined) topics.push(topic);
    }
    return topics;
  };
  await put("orders", 200_000);
  await put("mails", 50_000);
  assert.deepEqual(await rejecting(2.1), []);
  assert.deepEqual(await rejecting(1.9), ["orders"]);
  assert.match((await put("orders", 1))?.message ?? "", /disk space is low.*the group "billing"/);
  assert.deepEqual(await rejecting(1.1), ["orders", "mails"]);
  await put("idle", 5_000);
  await put("clicks", 50_000);
  assert.deepEqual(await rejecting(1.01), ["orders", "mails"]);
});

test("low disk space stops a topic whose retention limit waits for a worker group", async (t) => {
  const limit = { "retention.ms": "1000000" };
  const { put, setFree, rig } = await startRoom(t, { orders: limit });
  await rig.replica.appends.changeTopic({ kind: "create", name: "unread", settings: limit });
  await put("orders", 200_000);
  await put("unread", 150_000);
  await setFree(1.5);
  assert.match((await put("orders", 1))?.message ?? "", /disk space is low.*the group "billing"/);
  assert.equal(await put("unread", 1), undefined);
});

for (const other of ["clicks", "default"]) {
  test(`low disk space stops no kept topic if ${other} is the main use`, async (t) => {
    const { put, setFree } = await startRoom(t, { orders: KEEP, clicks: {} });
    await put("orders", 100_000);
    assert.equal(await put(other, 120_000), undefined);
    await setFree(1.5);
    assert.equal(await put("orders", 1), undefined);
  });
}

test("kept records in cold segments do not count as a use of the disk", async (t) => {
  const { log, put, setFree } = await startRoom(t, { orders: KEEP });
  await put("orders", 100_000);
  const status = { ...log.tiering.status, coldBytes: 95_000 };
  t.mock.getter(log.tiering, "status", () => status);
  await setFree(1.5);
  assert.equal(await put("orders", 1), undefined);
});

test("low disk space stops a kept topic that has no group", async (t) => {
  const { rig, put, setFree } = await startRoom(t, { orders: KEEP });
  await rig.consumers.table?.delete(KEY);
  await put("orders", 100_000);
  await setFree(1.5);
  assert.match((await put("orders", 1))?.message ?? "", /it has no consumer group/);
});

test("the fullest voter decides which part of the reserve is left", async (t) => {
  const { log, clock } = await startRoom(t, {});
  const fullestVoter = () => ({ name: "two", freeBytes: 0.6 * RESERVE_BYTES });
  const consensus = { isAlone: false, fullestVoter };
  const room = new Admission({
    log,
    clock,
    consensus,
    isLeading: () => true,
    flow: { windowBytes: Infinity },
  }).room();
  assert.match(room.diskRejection("outputs")?.message ?? "", /server "two" is nearly full/);
  assert.equal(room.diskRejection("deadLetters"), undefined);
});

test("appends count before they are committed", async (t) => {
  const { disk, put, admission } = await startRoom(t, { orders: LIMITED });
  disk.holds = "sync";
  const appended = put("orders", 11_000);
  await disk.held();
  assert.equal(admission.room().backlogRejection("orders")?.code, "RESOURCE_EXHAUSTED");
  disk.resume();
  await appended;
});

test("records of mixed sizes that were appended under the limit need no measurement", async (t) => {
  const { put, finish, admission } = await startRoom(t, { orders: LIMITED });
  await put("orders", ...times(5, 1), 11_000);
  await finish("orders", 5);
  assert.equal(admission.room().backlogRejection("orders")?.code, "RESOURCE_EXHAUSTED");
});

test("a group that has committed beyond the end has all records as its backlog", async (t) => {
  const { put, admission } = await startRoom(t, { orders: LIMITED });
  const guard = admission.backlogs.guard ?? assert.fail();
  t.mock.getter(guard, "loadedProgress", () => () => [{ group: "ahead", offset: 99 }]);
  assert.equal((await put("orders", 11_000, 1))?.details["group"], "ahead");
});

test("the cached backlog of a topic with many partitions expires", async (t) => {
  const { rig, clock, put } = await startRoom(t, {});
  const partitions = limits.backlogLooksPerMs;
  await rig.replica.appends.changeTopic({
    kind: "create",
    name: "orders",
    partitions,
    settings: LIMITED,
  });
  await rig.work();
  assert.equal(await put("orders", 11_000, 1), undefined, "the estimate is cached");
  clock.advance(1);
  assert.equal((await put("orders", 1))?.details["limit"], "backlog_bytes");
});

test("low disk space slows down a surge of outputs, but never stops it", async (t) => {
  const { admission, clock, put, setFree } = await startRoom(t, { mails: {} });
  const isSlowed = () => admission.room().diskRejection("outputs") !== undefined;
  for (const reserves of [3, 1.9]) {
    await setFree(reserves);
    assert.equal(isSlowed(), false);
    await put("mails", 25_000);
    assert.equal(isSlowed(), reserves < 2);
  }
  clock.advance(500);
  assert.equal(isSlowed(), false);
});

test("retention runs every second while disk space is low and a topic keeps records", async (t) => {
  const { rig, clock, log, setFree } = await startRoom(t, { orders: KEEP });
  const { mock } = t.mock.method(log.retention, "planTopicRemovals");
  /** Counts the timed passes. `look` waits for them, and adds one pass itself. */
  const passesIn = async (ms: number) => {
    mock.resetCalls();
    clock.advance(ms);
    await rig.replica.retention.look();
    return mock.callCount() - 1;
  };
  assert.deepEqual([await passesIn(10_000), await passesIn(1_000)], [1, 0]);
  await setFree(1.9);
  assert.deepEqual([await passesIn(10_000), await passesIn(1_000)], [1, 1]);
});
