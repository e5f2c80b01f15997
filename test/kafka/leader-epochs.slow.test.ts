/** Leader epochs where `reference.slow.test.ts` has no comparison: after compaction, and with failing reads. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { ColdRead, encodeBatch, ProglogError } from "../../src/base/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { ReplicaPartition } from "../../src/cluster/replica/replica-partition.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import {
  DELETE_RECORDS,
  LIST_OFFSETS,
  OFFSET_FOR_LEADER_EPOCH,
} from "../../src/protocols/kafka/messages/index.ts";
import * as limits from "../../src/server/service/limits.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { RawProducer, TOPIC } from "./raw-producer.ts";
import { deletion } from "./reference/ask-records.ts";

const EARLIEST = -2;

/** A server that has run once for each text, in the terms 1, 2 and so on. Each letter is the key of a batch. */
async function afterRuns(t: TestContext, runs: readonly string[], settings = {}) {
  const options = {
    dataDir: makeFolder(t),
    topics: [{ name: TOPIC, settings }],
    settings: { compactionInterval: 3_600_000 },
  };
  let server = await startTestServer(options);
  for (const [at, keys] of runs.entries()) {
    if (at > 0) {
      await server.close();
      server = await startTestServer(options);
    }
    for (const key of keys) {
      const batch = encodeBatch([{ key: Buffer.from(key), value: Buffer.from("v") }], { nowMs: 1 });
      await server.agent.replica.appends.appendBatch(batch, { to: { topic: TOPIC, partition: 0 } });
    }
  }
  const client = await KafkaClient.open(server.kafka);
  const start = async (version = 7): Promise<number[]> => {
    const topics = [{ name: TOPIC, partitions: [{ partitionIndex: 0, timestamp: EARLIEST }] }];
    const response = await client.ask(LIST_OFFSETS, version, { topics });
    const found = response.topics[0]?.partitions[0] ?? assert.fail();
    assert.equal(found.errorCode, 0);
    return [found.offset, found.leaderEpoch];
  };
  const endOf = async (leaderEpoch: number): Promise<number[]> => {
    const topics = [{ topic: TOPIC, partitions: [{ partition: 0, leaderEpoch }] }];
    const response = await client.ask(OFFSET_FOR_LEADER_EPOCH, 4, { topics });
    const found = response.topics[0]?.partitions[0] ?? assert.fail();
    assert.equal(found.errorCode, 0);
    return [found.endOffset, found.leaderEpoch];
  };
  const close = async (): Promise<void> => {
    client[Symbol.dispose]();
    await server.close();
  };
  return { server, client, start, endOf, [Symbol.asyncDispose]: close };
}

/** Stops the clock of lookups, so that a slow machine cannot end them. Returns a function that moves it. */
function stopClock(t: TestContext): (ms: number) => void {
  let nowMs = performance.now();
  t.mock.method(performance, "now", () => nowMs);
  return (ms) => void (nowMs += ms);
}

test("the end of an epoch covers all committed records, or the request fails", async (t) => {
  await using scene = await afterRuns(t, ["a"]);
  const batch = encodeBatch([{ value: Buffer.from("v") }], { nowMs: 1 });
  const { appends } = scene.server.agent.replica;
  const { mock } = t.mock.method(ClusterLog.prototype, "readBarrier");
  mock.mockImplementationOnce(async () => {
    await appends.appendBatch(batch, { to: { topic: TOPIC, partition: 0 } });
  });
  assert.deepEqual(await scene.endOf(1), [2, 1]);
  mock.mockImplementationOnce(() => Promise.reject(new ProglogError("NOT_LEADER", "deposed")));
  await assert.rejects(scene.endOf(1), { actual: KAFKA_ERROR.notLeader });
});

test("the end of each epoch is exact, wherever it lies", async (t) => {
  const runs = ["a", "b".repeat(37), "", "cc", "d".repeat(70)];
  await using scene = await afterRuns(t, runs);
  stopClock(t);
  const ends = [];
  for (const epoch of [1, 2, 3, 4, 5]) ends.push((await scene.endOf(epoch)).join());
  assert.deepEqual(ends, ["1,1", "38,2", "38,2", "40,4", "110,5"]);
});

test("a commit with the unset epoch 0 is not taken for a truncation", async (t) => {
  await using scene = await afterRuns(t, ["aa", "bb"]);
  assert.deepEqual(await scene.endOf(0), [4, 0]);
});

test("a commit with another cluster's higher epoch is not taken for a truncation", async (t) => {
  await using scene = await afterRuns(t, ["aa", "bb"]);
  assert.deepEqual(await scene.endOf(3), [4, 2]);
});

test("compaction does not move the end of an epoch before a consumer's position", async (t) => {
  await using scene = await afterRuns(t, ["abcd", "cde"], COMPACT_AT_ONCE);
  await compactWhole(scene.server.agent.replica, TOPIC);
  stopClock(t);
  // The offsets 2 and 3 now belong to a batch of epoch 2.
  const [end = NaN] = await scene.endOf(1);
  assert.ok(end >= 4 && end < 7, `epoch 1 ends at ${end}`);
  assert.deepEqual(await scene.start(), [0, 1]);
});

test("the log start has an epoch inside an open transaction", async (t) => {
  await using scene = await afterRuns(t, ["", ""]);
  await (await RawProducer.start(scene.client, "open")).send("a");
  stopClock(t);
  assert.deepEqual(await scene.start(), [0, 2]);
});

test("the log start is read once, and only for clients that get its epoch", async (t) => {
  await using scene = await afterRuns(t, ["aa", "bbb"]);
  stopClock(t);
  const reads = t.mock.method(ReplicaPartition.prototype, "read");
  const startAndReads = async (version?: number): Promise<number[]> => [
    ...(await scene.start(version)),
    reads.mock.calls.filter((call) => (call.this as ReplicaPartition).topic === TOPIC).length,
  ];
  assert.deepEqual(await startAndReads(3), [0, -1, 0]);
  assert.deepEqual(await startAndReads(), [0, 1, 1]);
  assert.deepEqual(await startAndReads(), [0, 1, 1]);
  await scene.client.ask(DELETE_RECORDS, 2, deletion(TOPIC, 2));
  reads.mock.resetCalls();
  assert.deepEqual(await startAndReads(), [2, 2, 1]);
  await scene.client.ask(DELETE_RECORDS, 2, deletion(TOPIC, 3));
  reads.mock.resetCalls();
  assert.deepEqual(await startAndReads(), [3, 2, 0]);
});

test("an epoch that only the archive has stays unknown, and starts no download", async (t) => {
  await using scene = await afterRuns(t, ["aaaa", "bbbb"]);
  stopClock(t);
  const read = Reflect.get(ReplicaPartition.prototype, "read");
  const fetch = t.mock.fn(() => Promise.resolve());
  const abandon = t.mock.fn(() => undefined);
  let coldReads = 0;
  t.mock.method(
    ReplicaPartition.prototype,
    "read",
    async function (this: ReplicaPartition, ...args: Parameters<typeof read>) {
      if (this.topic !== TOPIC || args[0] >= 5) return read.apply(this, args);
      coldReads += 1;
      throw new ColdRead(fetch, undefined, undefined, undefined, abandon);
    },
  );
  assert.deepEqual(await scene.start(), [0, -1]);
  assert.deepEqual(await scene.start(), [0, -1]);
  assert.equal(coldReads, 1);
  assert.deepEqual(await scene.endOf(1), [5, 1]);
  assert.equal(fetch.mock.callCount(), 0);
  assert.equal(abandon.mock.callCount(), coldReads);
});

test("if a read fails or time runs out, the responses are less exact, but no errors", async (t) => {
  await using scene = await afterRuns(t, ["aaaa", "bbbb"]);
  const skip = stopClock(t);
  const read = Reflect.get(ReplicaPartition.prototype, "read");
  let beforeRead = (): void => {
    throw new ProglogError("DATA_LOSS", "damaged");
  };
  t.mock.method(
    ReplicaPartition.prototype,
    "read",
    async function (this: ReplicaPartition, ...args: Parameters<typeof read>) {
      if (this.topic === TOPIC) beforeRead();
      return read.apply(this, args);
    },
  );
  assert.deepEqual(await scene.start(), [0, -1]);
  assert.deepEqual(await scene.endOf(1), [8, 1]);
  beforeRead = () => skip(limits.kafkaEpochEndsMs);
  assert.deepEqual(await scene.endOf(1), [7, 1]);
  assert.deepEqual(await scene.start(), [0, 1]);
});
