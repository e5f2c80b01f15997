/** Producers that send a backlog in one request, and consumers that catch up with one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { encodeBatch, readBatchHeader } from "../../src/base/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { FileWindow } from "../../src/storage/log/disk/file-window.ts";
import { TailCache } from "../../src/storage/log/read/tail-cache.ts";
import { KafkaClient } from "../support/kafka-client.ts";

const MiB = 2 ** 20;
const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

async function withTopics(
  server: TestServer,
  counts: Record<string, number>,
): Promise<KafkaClient> {
  const client = await KafkaClient.open(server.kafka);
  const topics = Object.entries(counts).map(([name, numPartitions]) => ({
    name,
    numPartitions,
    replicationFactor: -1,
  }));
  await client.ask(kafka.CREATE_TOPICS, 4, { topics, timeoutMs: 30_000 });
  return client;
}

/** One request with a record of each size, for the partitions from 0 on. */
async function produce(client: KafkaClient, name: string, sizes: number[]): Promise<void> {
  const partitionData = sizes.map((bytes, index) => ({
    index,
    records: encodeBatch([{ value: Buffer.alloc(bytes) }], { nowMs: 1 }),
  }));
  const request = { acks: -1, timeoutMs: 120_000, topicData: [{ name, partitionData }] };
  const { responses } = await client.ask(kafka.PRODUCE, 9, request);
  const errors = responses[0]?.partitionResponses.map(({ errorCode }) => errorCode);
  assert.deepEqual(
    errors,
    sizes.map(() => 0),
  );
}

/** Asks for the partitions in their order, and moves `offsets` behind the answer. Each batch has one record. */
async function fetch(
  client: KafkaClient,
  topic: string,
  offsets: number[],
  { maxBytes = 50 * MiB, partitionMaxBytes = MiB } = {},
): Promise<void> {
  const partitions = offsets.map((fetchOffset, partition) => ({
    partition,
    fetchOffset,
    partitionMaxBytes,
  }));
  const request = { maxWaitMs: 60_000, minBytes: 1, maxBytes, topics: [{ topic, partitions }] };
  const { responses } = await client.ask(kafka.FETCH, 12, request);
  for (const [at, { partitionIndex, records }] of (responses[0]?.partitions ?? []).entries()) {
    assert.equal(partitionIndex, at);
    const bytes = records ?? new Uint8Array();
    for (let position = 0; position < bytes.length;) {
      const { baseOffset, batchLength } = readBatchHeader(bytes.subarray(position));
      assert.equal(baseOffset, offsets[at]);
      offsets[at] = baseOffset + 1;
      position += 12 + batchLength;
    }
  }
}

test("all batches of a request of almost 100 MiB are stored at the first attempt", async () => {
  await using server = await startWithLongFetches();
  using client = await withTopics(server, { t: 104 });
  await produce(
    client,
    "t",
    range(104).map(() => 1e6),
  );
});

const CROWDED = {
  "the answer is full": { sizes: [9e3, 9e3, 9e3, 9e3, 9e3], maxBytes: 2e4, partitionMaxBytes: 1e4 },
  "the first partition fills it": { sizes: [9e3, 9e3, 9e3], maxBytes: 2e4, partitionMaxBytes: MiB },
  "a batch exceeds the limit of its partition": { sizes: [900, 9e3, 9e3], partitionMaxBytes: 1e3 },
};
for (const [name, { sizes, ...asked }] of Object.entries(CROWDED)) {
  test(`each partition is served within one round if ${name}`, async () => {
    await using server = await startWithLongFetches();
    using client = await withTopics(server, { a: sizes.length, b: sizes.length });
    for (const topic of range(12).flatMap(() => ["a", "b"])) await produce(client, topic, sizes);
    const a = sizes.map(() => 0);
    const b = sizes.map(() => 0);
    // The client has two sets of partitions, and asks for them alternately.
    for (const _ of sizes) {
      await fetch(client, "a", a, asked);
      await fetch(client, "b", b, asked);
    }
    assert.ok(![...a, ...b].includes(0), `${a.join()} and ${b.join()}`);
  });
}

/** From now on, nothing is in memory, and each read from the disk moves the clock. */
function slowDownDisk(t: TestContext, readMs: number): void {
  const now = performance.now.bind(performance);
  let lateMs = 0;
  // The clock must not go back, so it stays as it is after the test.
  performance.now = () => now() + lateMs;
  t.mock.method(TailCache.prototype, "read", () => undefined);
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its object
  const { load } = FileWindow.prototype;
  t.mock.method(
    FileWindow.prototype,
    "load",
    function (this: FileWindow, at: number, bytes: number) {
      if (!this.has(at, bytes)) lateMs += readMs;
      return load.call(this, at, bytes);
    },
  );
}

test("on a slow disk, reads of small topics beside a busy one end with what they have", async (t) => {
  const partitions = 8;
  const count = 40;
  await using server = await startWithLongFetches();
  using client = await withTopics(server, { small: partitions, busy: 1 });
  for (const _ of range(count)) {
    await produce(
      client,
      "small",
      range(partitions).map(() => 1),
    );
    await produce(client, "default", [1]);
    await produce(client, "busy", [70_000]);
  }
  slowDownDisk(t, 100);

  // Such small reads share no window, so each partition needs the disk, and the Fetch ends before the last one.
  const reached = range(partitions).fill(0);
  await fetch(client, "small", reached, { partitionMaxBytes: 1_000 });
  assert.ok(Math.max(...reached) > 0 && reached.includes(0), reached.join());

  for (const [topic, offsets] of [
    ["small", range(partitions).fill(0)],
    ["default", [0]],
  ] as const) {
    const next = [...offsets];
    const small = { partitionMaxBytes: 10_000 };
    await fetch(client, topic, next, small);
    assert.ok(Math.max(...next) > 0 && Math.max(...next) < count, next.join());
    while (Math.min(...next) < count) await fetch(client, topic, next, small);
  }

  const read: number[] = [];
  const records = server.client().topic("small", { partition: 0 }).records({ from: "start" });
  for await (const { offset } of records) read.push(offset);
  assert.deepEqual(read, range(count));
});
