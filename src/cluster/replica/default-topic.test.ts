/** `default` is an ordinary topic, apart from the differences that are tested here. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { DEFAULT_TARGET, encodeBatch, topicEpochOf } from "#base";
import { ClusterLog } from "./cluster-log.ts";
import type { Replica } from "./replica.ts";
import { record, rejects, startFixture } from "./testing/harness.ts";
import { withReplica } from "./testing/sole-voter.ts";

function topicsOf(replica: Replica): ClusterLog {
  const gate = { enter: () => undefined, leave: () => undefined };
  return new ClusterLog(replica, { gate, ask: () => assert.fail("this server is the leader") });
}

test("default is found by name and by id, has one partition, and is in no list", async () => {
  const topics = topicsOf((await startFixture()).replica);
  const { id, partitionCount } = topics.named("default") ?? assert.fail();
  assert.deepEqual([id, partitionCount, topics.withId(0)?.name], [0, 1, "default"]);
  assert.equal(
    topics.partition(DEFAULT_TARGET),
    topics.partition({ topic: "default", partition: 0 }),
  );
  assert.equal(topics.partition({ topic: "default", partition: 1 }), undefined);
  assert.deepEqual([...topics.listed.all], []);
});

test("an append that names default needs no topics, and its answer has no epoch", async () => {
  const { replica } = await startFixture();
  const topics = topicsOf(replica);
  const reader = topics.partition(DEFAULT_TARGET) ?? assert.fail();
  const seen: number[] = [];
  reader.onCommit(() => seen.push(reader.highWatermark));
  const answer = await topics.append(record, { to: { ...DEFAULT_TARGET, create: true } });
  assert.deepEqual([answer.topicEpoch, topicEpochOf(reader.topicId)], [undefined, undefined]);
  assert.deepEqual(seen, [1]);
  assert.equal((await reader.read(0, 1_000)).length, 1);
});

test("other partitions of default get no appends and lose no records", async () => {
  const { replica } = await startFixture();
  const to = { topic: "default", partition: 7 };
  await replica.appends.append(record);
  await rejects(topicsOf(replica).append(record, { to }), "UNKNOWN_LOG", true);
  await rejects(replica.retention.removeBefore(to, 1), "UNKNOWN_LOG", true);
  assert.deepEqual(
    [replica.partitions.default.lowestOffset, replica.partitions.default.highWatermark],
    [0, 1],
  );
});

test("records of default are removed by a log start, which needs no topics", async () => {
  const { replica } = await startFixture();
  await replica.appends.append(record);
  await replica.retention.removeBefore(DEFAULT_TARGET, 1);
  assert.equal(replica.partitions.default.lowestOffset, 1);
});

test("default has no part in an append to several topics", async () => {
  const { replica } = await startFixture();
  const batches = [{ to: DEFAULT_TARGET, batch: encodeBatch([record], { nowMs: 0 }) }];
  await rejects(topicsOf(replica).appendAll(batches), "INVALID_ARGUMENT", true);
});

test("a partition whose creation is not committed has no records to remove", () =>
  withReplica(async (replica, log) => {
    const orders = { topic: "orders", partition: 0 };
    const created = replica.appends.changeTopic({ kind: "create", name: "orders" });
    for (let turns = 0; log.topics.named("orders") === undefined && turns < 1_000; turns++) {
      await nextTurn();
    }
    assert.equal(replica.topicTable.named("orders"), undefined);
    await Promise.all([
      replica.retention.removeBefore(orders, 0),
      assert.rejects(replica.retention.removeBefore(orders, 1), { code: "OFFSET_OUT_OF_RANGE" }),
    ]);
    await created;
  }));
