import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { COMPACTION_LEVEL, decodeBatch, encodeBatch, TOPICS_LEVEL } from "#base";
import { completeConfig, openDataLog, startReplica } from "../index.ts";
import type { Agent } from "../index.ts";

const words = (text: string): string[] => text.trim().split(/\s+/);

/** From the declarations of 0.4.0. Earlier releases had no others. */
const MEMBERS = words(`
  append appendAll appendBatch appends begin changeTopic checkRoomForErasures close committedIndex
  compaction createProducer decides deleteBefore eraseAll eraseRecords erasures featureLevel hasChanged
  highWatermark isIncomplete isLeading isPlacementAlwaysChecked isPlacementChecked leader levelRefusal
  lowestOffset members name notLeader offsetAtTime onChange onCommit partitions read readBarrier
  readCached receive reclaimStatus recordsAt recordsOf removeBefore replicaId retention
  retentionTotalBytes servers setRetention sizeBytes status term tiering topicTable topicsRefusal
  transactions transferLeadership truncateTopic unreachable`);

const ORDERS = { topic: "orders", partition: 0 };
const record = (value: string) => ({ value: Buffer.from(value) });
const batchOf = (value: string): Uint8Array => encodeBatch([record(value)], { nowMs: 1 });
const valuesOf = (batches: readonly Uint8Array[] = []): string[] =>
  batches
    .flatMap((batch) => decodeBatch(batch))
    .map(({ value }) => Buffer.from(value ?? []).toString());

/** A sole voter with the topic `orders`, started as a program starts it. */
async function start(t: TestContext): Promise<Agent["replica"]> {
  const dataDir = await mkdtemp(join(tmpdir(), "proglog-released-"));
  const data = await openDataLog(completeConfig({ dataDir, nodeName: "one" }), {});
  const addresses = { rpcAddress: "127.0.0.1:1", httpAddress: "", fsyncRelaxed: false };
  const replica = await startReplica(data, {
    describe: () => ({ clusterId: "c", id: "one", ...addresses }),
    totalRetention: { bytesMax: 2 ** 40, rewriteGroups: () => Promise.resolve(true) },
  });
  t.after(async () => {
    await replica[Symbol.asyncDispose]();
    await data.close();
    await rm(dataDir, { recursive: true });
  });
  await replica.changeTopic({ kind: "create", name: "orders" });
  return replica;
}

test("a released replica has the members of 0.4.0, and no others", async (t) => {
  const replica = await start(t);
  const inherited = Object.getOwnPropertyNames(Object.getPrototypeOf(replica));
  const names = [...Object.keys(replica), ...inherited].filter((name) => name !== "constructor");
  assert.deepEqual(names.sort(), MEMBERS);
});

// The members of the five parts are listed in the types of the adapter.
test("the objects that a released replica returns have their members of 0.4.0", async (t) => {
  const replica = await start(t);
  const topic = replica.topicTable.named("orders");
  const reads = `topicId partition isCompacted lowestOffset highWatermark stableOffset readCached
    readBatches offsetAtTime onCommit`;
  const objects: [object | undefined, string][] = [
    [replica.partitions.default, `${reads} listeners`],
    [replica.recordsAt(ORDERS), `${reads} exists ownLowestOffset visibleEnd readFound`],
    [
      replica.topicTable,
      `settingsVersion appliedRecords erasures transactions isIncomplete all names sorted size
       partitionCount copies unfinishedCopy encodedBytes named withId copyWithId partition conflictWith
       apply lost encode restore`,
    ],
    [topic, "id name settings rows place text transactions partitionCount partitions"],
    [
      topic?.partitions[0],
      `topic partition copy topicId lowestOffset ownLowestOffset nextOffset stableOffset visibleEnd
       lastAppendedAt appendedBytes removedBytes ownBytes sizeBytes lastRound`,
    ],
  ];
  const missing = objects.flatMap(([object = {}, names]) =>
    words(names).filter((name) => !(name in object)),
  );
  assert.deepEqual(missing, []);
});

test("a released replica describes its cluster", async (t) => {
  const replica = await start(t);
  const { replicaId, status } = replica;
  assert.equal(replica.name, "default");
  assert.deepEqual(replica.leader, { replicaId, name: "one" });
  assert.deepEqual([replica.isLeading, replica.decides, replica.isIncomplete], [true, true, false]);
  assert.deepEqual([replica.term, replica.committedIndex], [status.term, status.commitIndex]);
  assert.equal(replica.servers().servers[0]?.rpcAddress, "127.0.0.1:1");
  assert.equal(replica.notLeader().code, "NOT_LEADER");
  assert.equal(replica.featureLevel, TOPICS_LEVEL);
  assert.deepEqual(
    [replica.topicsRefusal, replica.levelRefusal(COMPACTION_LEVEL)],
    [undefined, undefined],
  );
  assert.deepEqual([replica.isPlacementChecked, replica.isPlacementAlwaysChecked], [true, true]);
  assert.throws(() => replica.transferLeadership(replicaId + 1), { code: "NOT_LEADER" });

  await replica.begin({ ...status.configuration, voters: [] });
  replica.unreachable(replicaId + 1);
  const changed = new Promise<void>((resolve) => replica.onChange(resolve));
  await replica.members.addLearner({ replicaId: replicaId + 1, name: "two" });
  await changed;
  assert.equal(replica.status.configuration.learners.length, 1);
});

test("a released replica appends to and reads default and other topics", async (t) => {
  const replica = await start(t);
  const onCommit = t.mock.fn();
  replica.onCommit(onCommit);
  const producer = await replica.createProducer("p");
  await replica.append(record("a"), { stamp: { ...producer, sequence: 0 } });
  await replica.appendBatch(batchOf("b"));
  await replica.appendAll([{ to: ORDERS, batch: batchOf("c") }]);
  await replica.readBarrier();
  assert.deepEqual([replica.lowestOffset, replica.highWatermark], [0, 2]);
  assert.equal(onCommit.mock.callCount(), 2);
  assert.deepEqual(valuesOf(await replica.read(0, 1_000)), ["a", "b"]);
  assert.deepEqual(valuesOf(replica.readCached(1, 1_000)), ["b"]);
  assert.equal(await replica.offsetAtTime(0), 0);

  const orders = replica.recordsOf(
    replica.topicTable.named("orders")?.partitions[0] ?? assert.fail(),
  );
  assert.deepEqual(valuesOf(await replica.read(0, 1_000, undefined, orders, "uncommitted")), ["c"]);
  assert.deepEqual(valuesOf(replica.readCached(0, 1_000, replica.recordsAt(ORDERS))), ["c"]);
  assert.equal(await replica.offsetAtTime(0, undefined, replica.partitions.find(ORDERS)), 0);
  assert.equal(replica.recordsAt({ topic: "default", partition: 0 }), undefined);

  // The type of `from` allows an object of the program's own.
  const readBatches = () => Promise.resolve([batchOf("own")]);
  const own = { lowestOffset: 0, highWatermark: 1, readBatches, readCached: () => undefined };
  assert.deepEqual(valuesOf(await replica.read(0, 1_000, undefined, own)), ["own"]);
});

test("a released replica removes and erases records", async (t) => {
  const replica = await start(t);
  for (const value of ["a", "b", "c", "d"]) {
    await replica.append(record(value));
    await replica.append(record(value), { to: ORDERS });
  }
  const orders = replica.partitions.find(ORDERS);
  const { erasures } = replica;
  const prepare = t.mock.fn(() => Promise.resolve());
  await replica.eraseRecords(ORDERS, { from: 1, to: 2 }, prepare);
  await replica.eraseAll([{ topicId: orders.topicId, partition: 0, from: 2, to: 3 }]);
  assert.equal(prepare.mock.callCount(), 1);
  assert.deepEqual(valuesOf(await replica.read(0, 1_000, undefined, orders)), ["a", "", "", "d"]);
  assert.equal(replica.hasChanged(erasures, orders, { from: 1, to: 2 }), true);
  assert.equal(replica.hasChanged(replica.erasures, orders, { from: 1, to: 2 }), false);
  assert.throws(() => replica.checkRoomForErasures(1e9), { code: "RESOURCE_EXHAUSTED" });

  await replica.deleteBefore(1);
  await replica.removeBefore(ORDERS, 2);
  assert.deepEqual([replica.lowestOffset, orders.lowestOffset], [1, 2]);
  assert.deepEqual(await replica.truncateTopic("orders"), [4]);
  const rule = { retentionBytes: 2 ** 30, retentionMs: 60_000 };
  await replica.setRetention(rule);
  assert.deepEqual([replica.retention, replica.retentionTotalBytes], [rule, 2 ** 40]);
  assert.ok(replica.sizeBytes > 0);
  assert.deepEqual([replica.tiering.coldSegments, replica.reclaimStatus.reclaimedBytes], [0, 0]);
  await replica.close();
  await assert.rejects(replica.append(record("e")), { code: "UNAVAILABLE" });
});
