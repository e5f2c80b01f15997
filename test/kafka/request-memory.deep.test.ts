/** How requests on the Kafka port wait for room, and how those that hold it give way. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ReplicaPartition } from "../../src/cluster/replica/replica-partition.ts";
import { encodeBatch, heldEntries } from "../../src/base/index.ts";
import * as limits from "../../src/protocols/kafka/limits.ts";
import {
  CREATE_TOPICS,
  FETCH,
  JOIN_GROUP,
  METADATA,
  OFFSET_FETCH,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import { Allocation } from "../../src/protocols/kafka/memory-pool.ts";
import type { Pool } from "../../src/protocols/kafka/memory-pool.ts";
import { processKafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { requestFrame } from "../support/kafka-frames.ts";

const MiB = 2 ** 20;
const memory = processKafkaMemory();

/** Without the caches of the process. Earlier test files leave those of the logs whose crash they simulate. */
const requestBytes = (): number => memory.meter.bytesMax - memory.meter.free - heldEntries.bytes;

const batchOf = (bytes: number): Uint8Array =>
  encodeBatch([{ value: Buffer.alloc(bytes) }], { nowMs: 1 });

const produceOf = (index: number, bytes: number, acks = -1): object => ({
  acks,
  timeoutMs: 30_000,
  topicData: [{ name: "t", partitionData: [{ index, records: batchOf(bytes) }] }],
});

function fetchOf(count: number, partitionMaxBytes: number, more = {}): object {
  const partitions = Array.from({ length: count }, (_, partition) => ({
    partition,
    fetchOffset: 0,
    partitionMaxBytes,
  }));
  return { maxWaitMs: 60_000, minBytes: 1, topics: [{ topic: "t", partitions }], ...more };
}

/** A client of a topic whose partitions have batches of about these sizes. */
async function withBatches(server: TestServer, sizes: number[][]): Promise<KafkaClient> {
  const client = await KafkaClient.open(server.kafka);
  const topics = [{ name: "t", numPartitions: sizes.length, replicationFactor: -1 }];
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs: 30_000 });
  for (const [index, each] of sizes.entries()) {
    for (const bytes of each) await client.ask(PRODUCE, 9, produceOf(index, bytes));
  }
  return client;
}

/** The records of each partition, in units of 100,000 bytes. */
async function fetched(client: KafkaClient, request: object): Promise<number[] | undefined> {
  const { responses } = await client.ask(FETCH, 12, request);
  return responses[0]?.partitions.map(({ records }) => Math.round((records?.length ?? 0) / 1e5));
}

/** Takes all of a pool, until the result is called or the test ends. */
function fill(t: TestContext, pool: Pool): () => void {
  const allocations: Allocation[] = [];
  for (let bytes = memory.meter.bytesMax; bytes >= 1; bytes = Math.floor(bytes / 2)) {
    for (
      let allocation = new Allocation();
      pool.tryTake(allocation, bytes);
      allocation = new Allocation()
    ) {
      allocations.push(allocation);
    }
  }
  const release = (): void => allocations.forEach((allocation) => pool.release(allocation));
  t.after(release);
  return release;
}

/** Makes a request wait for the pool until the test ends. */
function crowd(t: TestContext, pool: Pool): void {
  const waiting = new Allocation();
  t.after(() => pool.release(waiting));
  fill(t, pool);
  void pool.wait(waiting, memory.meter.bytesMax);
}

/** The pools have no events. */
async function until(holds: () => boolean): Promise<void> {
  const patience = AbortSignal.timeout(30_000);
  while (!holds()) await nextTurn(undefined, { signal: patience });
}

function openSocket(t: TestContext, { kafka }: TestServer): Socket {
  const [host = "", port] = kafka.split(":");
  const socket = connect({ host, port: Number(port) }).on("error", () => undefined);
  t.after(() => socket.destroy());
  return socket;
}

test("only the first batch of a fetch exceeds the limits of the client", async () => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[], [9e5, 1e5], [9e5], [1e5, 1e5, 1e5]]);
  assert.deepEqual(await fetched(client, fetchOf(4, 250_000)), [0, 9, 0, 2]);
  for (const [maxBytes, expected] of [
    [1, 9],
    [15e5, 10],
  ]) {
    // A connection's later fetches begin with a partition that was left out.
    using other = await KafkaClient.open(server.kafka);
    assert.deepEqual(await fetched(other, fetchOf(4, MiB, { maxBytes })), [0, expected, 0, 0]);
  }
  assert.deepEqual(await fetched(client, fetchOf(4, MiB)), [0, 10, 9, 3]);
});

test("a fetch whose next batch does not fit is answered, or waits without reading", async (t) => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[1e5, 9e5]]);
  assert.deepEqual(await fetched(client, fetchOf(1, MiB, { minBytes: 5e5, maxBytes: 5e5 })), [1]);
  assert.deepEqual(await fetched(client, fetchOf(1, 5e5, { minBytes: 5e5 })), [1]);
  const reads = t.mock.method(ReplicaPartition.prototype, "readCached");
  assert.deepEqual(await fetched(client, fetchOf(1, 5e5, { minBytes: MiB, maxWaitMs: 200 })), [1]);
  assert.equal(reads.mock.callCount(), 2);
});

test("OffsetFetch answers a repeated partition once", async () => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[], []]);
  const topics = [
    [0, 0],
    [1, 0],
  ].map((partitionIndexes) => ({ name: "t", partitionIndexes }));
  const answer = await client.ask(OFFSET_FETCH, 5, { groupId: "g", topics });
  const indexes = answer.topics.map(({ partitions }) =>
    partitions.map((each) => each.partitionIndex),
  );
  assert.deepEqual(indexes, [[0, 1]]);
});

test("requests wait for each pool, and then get their answer", async (t) => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[1e5]]);
  const asked: readonly (readonly [Pool, () => Promise<unknown>, unknown])[] = [
    [memory.responses, () => fetched(client, fetchOf(1, MiB)), [1]],
    [
      memory.responses,
      async () => (await client.ask(METADATA, 9, { topics: null })).topics.length,
      1,
    ],
    [memory.work, () => fetched(client, fetchOf(1, MiB)), [1]],
    [
      memory.requests,
      async () => (await client.ask(PRODUCE, 9, produceOf(0, 5e5))).responses.length,
      1,
    ],
  ];
  for (const [pool, ask, expected] of asked) {
    const release = fill(t, pool);
    const answer = ask();
    await until(() => pool.isCrowded);
    release();
    assert.deepEqual(await answer, expected);
  }
});

test("Produce requests keep their order while one waits, also if the client has ended", async (t) => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[]]);
  const release = fill(t, memory.work);
  const socket = openSocket(t, server).resume();
  socket.end(
    Buffer.concat([3, 2, 1].map((bytes) => requestFrame(PRODUCE, 9, produceOf(0, bytes, 0)))),
  );
  await until(() => memory.work.isCrowded);
  release();
  await once(socket, "close");
  const sizes: (number | undefined)[] = [];
  for await (const { value } of server.client().topic("t").records({ from: "start" })) {
    sizes.push(value?.length);
  }
  assert.deepEqual(sizes, [3, 2, 1]);
  assert.deepEqual(await fetched(client, fetchOf(1, MiB)), [0]);
});

test("a waiting fetch is answered early when another request needs its room", async (t) => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[]]);
  const before = requestBytes();
  const answer = fetched(client, fetchOf(1, MiB));
  await until(() => requestBytes() > before + limits.kafkaRequestCostBytes);
  crowd(t, memory.work);
  assert.deepEqual(await Promise.race([answer, until(() => false)]), [0]);
});

test("a server that closes does not wait for a connection that has no room", async (t) => {
  const server = await startWithLongFetches();
  const socket = openSocket(t, server).resume();
  // The server deliberately resets a connection that has completed no request.
  socket.write(requestFrame(PRODUCE, 9, produceOf(0, 1)));
  await once(socket, "data");
  fill(t, memory.requests);
  socket.write(requestFrame(PRODUCE, 9, produceOf(0, 1e6)));
  await until(() => memory.requests.isCrowded);
  // A connection that the server destroys with unread bytes ends with an error.
  await Promise.all([once(socket, "close"), server.close()]);
  assert.equal(memory.requests.isCrowded, false);
});

test("a JoinGroup that waits holds no room", async (t) => {
  await using server = await startWithLongFetches();
  using first = await KafkaClient.open(server.kafka);
  const join = {
    groupId: "g",
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    memberId: "",
    protocolType: "other",
    protocols: [{ name: "p", metadata: Buffer.alloc(100_000) }],
  };
  assert.equal((await first.ask(JOIN_GROUP, 3, join)).errorCode, 0);
  await until(() => requestBytes() === 0);
  const { changes } = memory.meter;
  openSocket(t, server).write(requestFrame(JOIN_GROUP, 3, join));
  await until(() => memory.meter.changes > changes && requestBytes() === 0);
});

test("connections that stall are closed while others wait, and return all memory", async (t) => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[1e6, 1e6, 1e6, 1e6]]);
  const unsent = openSocket(t, server).resume();
  unsent.write(requestFrame(PRODUCE, 9, produceOf(0, 1e6)).subarray(0, 1_000));
  const unread = openSocket(t, server);
  for (let count = 0; count < 20; count++) {
    unread.write(requestFrame(FETCH, 12, fetchOf(1, 8 * MiB)));
  }
  await until(() => requestBytes() > 4e6);
  crowd(t, memory.requests);
  crowd(t, memory.responses);
  await once(unsent, "close");
  // A client that does not read notices the end only when it writes.
  const timer = setInterval(() => unread.write(Buffer.alloc(1)), limits.kafkaCrowdedCheckMs);
  t.after(() => clearInterval(timer));
  await new Promise((resolve) => unread.on("close", resolve));
  await until(() => requestBytes() === 0);
  assert.equal((await client.ask(METADATA, 9, { topics: [] })).errorCode, 0);
});

test("a batch with acks=0 is appended if it waits behind a fetch, and the client has closed", async () => {
  await using server = await startWithLongFetches();
  using client = await withBatches(server, [[], []]);
  const [host, port] = server.kafka.split(":");
  const closing = connect({ host, port: Number(port) }).resume();
  const waiting = requestFrame(FETCH, 12, fetchOf(1, MiB, { maxWaitMs: 200 }));
  closing.end(Buffer.concat([waiting, requestFrame(PRODUCE, 9, produceOf(1, 100_000, 0))]));
  await once(closing, "close");
  assert.deepEqual(await fetched(client, fetchOf(2, MiB, { maxWaitMs: 0 })), [0, 1]);
});
