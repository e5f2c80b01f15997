/** What workers, operators and due records can still do when a disk is full or a backlog is at its limit. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Lease } from "../../src/base/index.ts";
import * as limits from "../../src/groups/consumers/driver/limits.ts";
import { later, released, send } from "../../src/groups/consumers/driver/testing/delays.ts";
import {
  DEAD_TOPIC,
  KEY,
  offsetsOf,
  resultOf,
} from "../../src/groups/consumers/driver/testing/rig.ts";
import { memoryPlan } from "../../src/memory/index.ts";
import { KEEP, startRoom, withOutput } from "../support/room.ts";

const LIMITED = { "backlog.bytes.max": "10000" };
const WAITS = ["RESOURCE_EXHAUSTED"];
type Leases = readonly [Lease, Lease, Lease, Lease, Lease];

/** `orders` has the records, and `mails` is above its limit until `open` is called. */
async function startBlocked(t: TestContext, records: readonly string[]) {
  const room = await startRoom(t, { orders: {}, mails: LIMITED, clicks: {} });
  await room.rig.produce(records);
  await room.put("mails", 11_000);
  const open = async () => {
    await room.finish("mails", 1);
    await room.rig.pass(limits.roomCheckMs);
  };
  return { ...room, open };
}

test("a result without room waits, delays no other, and is applied without another run", async (t) => {
  const { rig, open, endOf } = await startBlocked(t, ["a", "b", "c", "a"]);
  const [a, b, c] = (await rig.lease({ settings: { attempts: 1 } })) as Leases;
  assert.deepEqual(
    await rig.report(withOutput(a, "mails"), withOutput(b, "clicks"), resultOf(c)),
    WAITS,
  );
  // A retry of the call must not hold the outputs twice.
  await rig.report(withOutput(a, "mails"));
  await rig.pass(3_600_000);
  assert.deepEqual(await rig.lease(), []);
  assert.deepEqual([rig.summary.lagRecords, endOf("mails"), endOf("clicks")], [2, 1, 1]);
  assert.match(rig.summary.waits?.[0]?.message ?? "", /outputs .* are waiting.*"mails"/);
  await open();
  assert.deepEqual(offsetsOf(await rig.lease()), [3]);
  assert.deepEqual([endOf("mails"), rig.summary.waits], [2, undefined]);
});

test("a waiting output overtakes one for another topic, and keeps all its fields", async (t) => {
  const { rig, put, open, endOf } = await startBlocked(t, ["a", "b"]);
  await rig.replica.appends.changeTopic({ kind: "set", name: "clicks", settings: LIMITED });
  await put("clicks", 11_000);
  const [a, b] = (await rig.lease()) as Leases;
  const headers = [{ key: "h", value: Uint8Array.of(3) }];
  const record = { key: Uint8Array.of(1), value: Uint8Array.of(2), headers, timestampMs: 4 };
  const outputs = [{ topic: "mails", record }];
  await rig.report(withOutput(a, "clicks"), resultOf(b, "done", { outputs }));
  assert.equal(endOf("mails"), 1);
  await open();
  const stored = (await rig.read("mails"))[1] ?? assert.fail("the output is still waiting");
  assert.deepEqual(
    [stored.key?.[0], stored.value?.[0], stored.headers[0]?.value?.[0], stored.timestampMs],
    [1, 2, 3, 4],
  );
  assert.equal(endOf("clicks"), 1);
});

test("later results of a lease wait behind the first, up to a failure", async (t) => {
  const { rig, open, endOf } = await startBlocked(t, ["a", "b", "c", "d", "e"]);
  await rig.consumers.table?.reset({ ...KEY, offsets: [], order: "partition" });
  const lease = await rig.leaseOne({ runRecords: 5 });
  await rig.report(
    withOutput(lease, "mails", 10, { offset: 1 }),
    withOutput(lease, "clicks", 10, { offset: 2 }),
    resultOf(lease, "fail", { offset: 3 }),
    resultOf(lease),
  );
  assert.deepEqual([rig.summary.lagRecords, endOf("clicks")], [4, 0]);
  await open();
  assert.deepEqual([endOf("mails"), endOf("clicks")], [2, 1]);
  assert.deepEqual(offsetsOf(await rig.lease({ runRecords: 5 })), [3, 4]);
});

test("a new leader redelivers a waiting record as its first attempt, whatever its old lease reports", async (t) => {
  const { rig } = await startBlocked(t, ["a", "a"]);
  const lease = await rig.leaseOne({ runRecords: 2 });
  assert.deepEqual(offsetsOf([lease]), [0, 1]);
  assert.deepEqual(await rig.report(withOutput(lease, "mails", 10, { offset: 0 })), WAITS);
  await rig.failOver();
  assert.deepEqual(await rig.report(resultOf(lease)), ["LEASE_LOST"]);
  const again = await rig.leaseOne();
  assert.deepEqual([offsetsOf([again]), again.attempt], [[0], 1]);
});

for (const command of ["skip", "reset", "delete", "truncate"] as const) {
  test(`${command} drops a waiting result with its outputs`, async (t) => {
    const { rig, open, endOf } = await startBlocked(t, ["a"]);
    assert.deepEqual(await rig.report(withOutput(await rig.leaseOne(), "mails")), WAITS);
    const table = await rig.consumers.loaded();
    if (command === "skip") await table.skip(KEY, { topic: "orders", partition: 0, offset: 0 });
    if (command === "reset") await table.reset({ ...KEY, offsets: [{ partition: 0, offset: 1 }] });
    if (command === "delete") await table.delete(KEY);
    if (command === "truncate") await rig.replica.retention.truncateTopic("orders");
    await rig.pass(limits.roomCheckMs);
    await open();
    assert.deepEqual([endOf("mails"), rig.summary.waits], [1, undefined]);
  });
}

test("waiting outputs stop their group's leases, and those beyond the memory limit run again", async (t) => {
  const size = 1_000_000;
  const count = Math.ceil(memoryPlan().waitingOutputBytes / size) + 1;
  const { rig, put } = await startBlocked(
    t,
    Array.from({ length: count + 1 }, (_, at) => `${at}`),
  );
  const [last, ...leases] = (await rig.lease({ maxLeases: count })) as Leases;
  for (const [at, lease] of leases.entries()) {
    assert.deepEqual(await rig.report(withOutput(lease, "mails", size)), WAITS);
    if (at === Math.ceil(count * limits.waitingOutputsGroupFraction)) {
      assert.deepEqual(await rig.lease(), [], "leases stop before any outputs are dropped");
    }
  }
  assert.deepEqual(await rig.lease(), []);
  assert.deepEqual(await rig.report(resultOf(last)), []);
  await rig.deleteTopic("mails");
  await rig.pass(limits.roomCheckMs);
  const again = await rig.lease({ maxLeases: count });
  assert.deepEqual(
    again.map(({ attempt }) => attempt),
    Array(count).fill(1),
  );
  // The memory is free again, so the next result is held.
  await rig.replica.appends.changeTopic({ kind: "set", name: "clicks", settings: LIMITED });
  await put("clicks", 11_000);
  assert.deepEqual(await rig.report(withOutput(again[0] as Lease, "clicks", size)), WAITS);
  await rig.consumers.table?.delete({ ...KEY, topic: "clicks" });
  await rig.pass(limits.roomCheckMs);
  assert.equal(rig.summary.lagRecords, count - 1);
});

test("a backlog blocks neither outputs to the worker's own topic, nor dead letters, nor cancellations", async (t) => {
  const { rig, put, endOf } = await startRoom(t, { orders: LIMITED, mails: LIMITED });
  await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
  await rig.replica.appends.changeTopic({ kind: "set", name: DEAD_TOPIC, settings: LIMITED });
  await rig.work({ topic: DEAD_TOPIC, group: "audit" });
  await rig.produce(["a", "b", "c"]);
  for (const topic of ["orders", "mails", DEAD_TOPIC]) assert.ok(await put(topic, 50_000, 1));
  const [a, b, c] = (await rig.lease()) as Leases;
  const outputs = [{ topic: "mails", record: { value: null }, delay: { id: "x", cancel: true } }];
  assert.deepEqual(
    await rig.report(
      withOutput(a, "orders"),
      resultOf(b, "reject"),
      resultOf(c, "done", { outputs }),
    ),
    [],
  );
  await rig.until(() => endOf(DEAD_TOPIC) === 2);
  assert.equal(endOf("orders"), 5);
});

test("due records wait for their topic's backlog, and those of other topics pass", async (t) => {
  const names = Array.from({ length: limits.fetchingTopicsMax + 1 }, (_, at) => `t${at}`);
  const { rig, finish, endOf } = await startRoom(
    t,
    Object.fromEntries(names.map((name) => [name, LIMITED])),
  );
  const large = later("x".repeat(11_000), { delayMs: 10 });
  for (const name of names) await send(rig, [large, large], name);
  await send(rig, [later("free", { delayMs: 1_000 })], "clicks");
  await rig.until(() => names.every((name) => endOf(name) > 0), 1);
  rig.clock.advance(1_000);
  assert.equal(await released(rig, 1, "clicks"), "free");
  assert.deepEqual(new Set(names.map(endOf)), new Set([1]));
  await finish("t0", 1);
  await rig.until(() => endOf("t0") === 2, 10);
});

test("outputs, dead letters, leases and commands each have their own part of the reserve", async (t) => {
  const { rig, put, setFree, endOf } = await startRoom(t, {
    orders: {},
    mails: { "retention.unfinished": "delete" },
  });
  await rig.produce(["a", "b", "c", "d", "e", "f"]);
  await setFree(0.9);
  assert.match((await put("mails", 1))?.message ?? "", /nearly full/);
  await assert.rejects(send(rig, [later("a", { delayMs: 1 })]), /nearly full/);
  assert.deepEqual(await rig.report(withOutput(await rig.leaseOne(), "mails")), []);
  // Finishing a record of a topic that does not wait for workers frees no space.
  const results = [withOutput(await rig.leaseOne({ topic: "mails" }), "mails")];
  assert.equal((await rig.work({ topic: "mails", results })).refused.length, 1);

  await setFree(0.7);
  await rig.report(resultOf(await rig.leaseOne(), "reject"));
  await rig.until(() => endOf(DEAD_TOPIC) === 1);
  assert.deepEqual(await rig.report(withOutput(await rig.leaseOne(), "mails")), WAITS);

  await setFree(0.4);
  await rig.report(resultOf(await rig.leaseOne(), "reject"));
  const running = await rig.leaseOne();

  await setFree(0.2);
  assert.deepEqual(await rig.lease(), []);
  assert.deepEqual(await rig.report(resultOf(running)), []);
  assert.deepEqual([endOf(DEAD_TOPIC), rig.summary.lagRecords], [1, 3]);
  const table = await rig.consumers.loaded();
  await table.skip(KEY, { topic: "orders", partition: 0, offset: 2 });
  assert.equal(endOf(DEAD_TOPIC), 2);
  const other = { ...KEY, topic: "mails" };
  await table.change({ ...other, paused: true });
  await table.reset({ ...other, offsets: [{ partition: 0, offset: 0 }] });
  await table.delete(other);

  await setFree(3);
  await rig.until(() => endOf(DEAD_TOPIC) === 3, 10);
  assert.deepEqual(offsetsOf(await rig.lease()), [5]);
  assert.equal(rig.events.includes("consumer.state-reloaded"), false);
});

test("low disk space does not deadlock two kept topics whose workers feed each other", async (t) => {
  const { rig, put, setFree, endOf } = await startRoom(t, {
    orders: KEEP,
    retries: KEEP,
    mails: KEEP,
  });
  for (const topic of ["orders", "retries", "mails"]) await put(topic, 100_000);
  await setFree(1.9);
  const waits = async (topic: string, target: string) => {
    const results = [withOutput(await rig.leaseOne({ topic }), target)];
    return (await rig.work({ topic, results })).refused.length > 0;
  };
  assert.equal(await waits("orders", "retries"), true);
  assert.equal(await waits("mails", "orders"), true, "a group outside the cycle waits");
  assert.equal(await waits("retries", "orders"), false);
  await rig.until(() => endOf("retries") === 2 && endOf("orders") === 3, 10);
});

test("a cycle does not lift backlog.bytes.max", async (t) => {
  const { rig, put } = await startRoom(t, { orders: LIMITED, retries: LIMITED });
  for (const topic of ["orders", "retries"]) await put(topic, 11_000);
  assert.deepEqual(await rig.report(withOutput(await rig.leaseOne(), "retries")), WAITS);
  const results = [withOutput(await rig.leaseOne({ topic: "retries" }), "orders")];
  assert.equal((await rig.work({ topic: "retries", results })).refused.length, 1);
});

test("a dead letter does not take the room that earlier records need to free its original", async (t) => {
  const { rig, setFree, endOf } = await startRoom(t, { orders: KEEP, mails: {} });
  await rig.produce(["a", "b", "c", "d", "e"]);
  const [a, b, c, d, e] = (await rig.lease()) as Leases;
  await rig.report(resultOf(c, "reject"));
  await rig.until(() => endOf(DEAD_TOPIC) === 1);
  await setFree(0.45);
  assert.deepEqual(await rig.report(withOutput(e, "mails"), resultOf(d, "reject")), WAITS);
  assert.deepEqual(await rig.report(withOutput(a, "mails"), resultOf(b, "reject")), []);
  assert.deepEqual([endOf("mails"), endOf(DEAD_TOPIC), rig.summary.lagRecords], [1, 2, 2]);
});

test("the outputs of one round stop at their part of the reserve", async (t) => {
  const { rig, setFree, endOf } = await startRoom(t, { orders: KEEP, mails: {} });
  await rig.produce(["a", "b", "c"]);
  await setFree(0.8);
  await rig.report(...(await rig.lease()).map((lease) => withOutput(lease, "mails", 10_000)));
  assert.equal(endOf("mails"), 2);
});
