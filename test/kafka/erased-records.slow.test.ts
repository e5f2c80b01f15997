/** What Kafka's consumers get of erased records, by default and with `erased.records=empty`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { Consumer, Reader, readRecordsBatch, stringDeserializers } from "@platformatic/kafka";
import kafkajs from "kafkajs";
import {
  BATCH_CRC_START,
  batchEndOffset,
  batchSizeAt,
  crc32c,
  DEFAULT_TOPIC,
  isMarkerBatch,
  splitBatches,
} from "../../src/base/index.ts";
import type { TopicSettings } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import {
  API_VERSIONS,
  CREATE_TOPICS,
  DESCRIBE_CONFIGS,
  FETCH,
} from "../../src/protocols/kafka/messages/index.ts";
import { kafkaGapReadsMax } from "../../src/protocols/kafka/limits.ts";
import { openBatch } from "../../src/storage/compression/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

const { CompressionTypes, Kafka, logLevel } = kafkajs;
const topic = "orders";
const ISOLATION = { uncommitted: 0, committed: 1 };

async function sceneOf(t: TestContext, settings: TopicSettings = {}, name = topic) {
  const agent = await startServer(t, { kafkaPort: "auto", kafkaGroupDelay: 0, fsync: "relaxed" });
  const address = agent.kafkaAddress ?? "";
  const operator = new ClusterClient(agent.rpcAddress);
  // The server closes a connection whose first request is late, so each use opens its own.
  const connect = (): Promise<KafkaClient> => KafkaClient.open(address);
  const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING });
  if (name !== DEFAULT_TOPIC) await operator.ask("CreateTopic", { name, partitions: 1, settings });
  const erase = async (...offsets: number[]): Promise<void> => {
    for (const from of offsets) {
      await operator.ask("EraseRecords", { log: name, from, to: from + 1 });
    }
  };
  /** Sends a batch with a record for each key. */
  const send = async (keys: string, { gzip = false, commit = false, bytes = 1 } = {}) => {
    const producer = kafka.producer(commit ? { transactionalId: "t", maxInFlightRequests: 1 } : {});
    await producer.connect();
    const transaction = commit ? await producer.transaction() : undefined;
    const messages = keys.split(" ").map((key) => ({ key, value: "v".repeat(bytes) }));
    const compression = gzip ? CompressionTypes.GZIP : CompressionTypes.None;
    await (transaction ?? producer).send({ topic: name, messages, compression });
    await transaction?.commit();
    await producer.disconnect();
  };
  /** The records up to the end as "offset:key", for a client that continues after the last record or marker. */
  const read = async (from: number, isolationLevel: number, partitionMaxBytes = 2 ** 20) => {
    using client = await connect();
    const found: string[] = [];
    for (let next = from, end = Infinity; next < end;) {
      const fetchOffset = next;
      const topics = [
        { topic: name, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes }] },
      ];
      const { responses } = await client.ask(FETCH, 12, { isolationLevel, topics });
      const answer = responses[0]?.partitions[0] ?? assert.fail("no partition");
      end = answer.highWatermark;
      for (let rest = Buffer.from(answer.records ?? []); rest.length > 0;) {
        const batch = rest.subarray(0, batchSizeAt(rest, 0));
        rest = rest.subarray(batch.length);
        assert.equal(batch.readUInt32BE(17), crc32c(batch, BATCH_CRC_START));
        for (const cursor = await openBatch(batch); cursor.next();) {
          const { offset, bytes, keyStart, keyEnd } = cursor;
          if (offset < next) continue;
          next = offset + 1;
          const key = keyStart < 0 ? null : Buffer.from(bytes.subarray(keyStart, keyEnd));
          if (!isMarkerBatch(batch)) found.push(`${offset}:${key?.toString() ?? "null"}`);
        }
        assert.equal(next, batchEndOffset(batch));
      }
      assert.ok(next > fetchOffset, `no progress at offset ${fetchOffset}`);
    }
    return found;
  };
  const dispose = (): void => operator.close();
  return { agent, kafka, connect, operator, send, erase, read, [Symbol.dispose]: dispose };
}

test("erased records are skipped in all kinds of batches, from every offset", async (t) => {
  using scene = await sceneOf(t);
  await scene.send("x a x b x");
  await scene.send("x c x", { gzip: true });
  await scene.send("x x");
  await scene.send("d x", { commit: true });
  await scene.send("x e x", { commit: true, gzip: true });
  await scene.send("f x x");
  // The marker at offset 12 stays.
  await scene.erase(0, 2, 4, 5, 7, 8, 9, 11, 12, 13, 15, 18, 19);
  const kept = ["1:a", "3:b", "6:c", "10:d", "14:e", "17:f"];
  for (const isolation of Object.values(ISOLATION)) {
    for (let from = 0; from < 20; from++) {
      const expected = kept.filter((text) => Number.parseInt(text) >= from);
      assert.deepEqual(await scene.read(from, isolation), expected);
      assert.deepEqual(await scene.read(from, isolation, 1), expected);
    }
  }
});

test("a batch that is large after decompression loses its erased records too", async (t) => {
  using scene = await sceneOf(t);
  await scene.send("a b c x d e f x", { gzip: true, bytes: 900_000 });
  await scene.erase(3, 7);
  const kept = ["0:a", "1:b", "2:c", "4:d", "5:e", "6:f"];
  assert.deepEqual(await scene.read(0, ISOLATION.uncommitted), kept);
});

test("kafkajs reaches the end of a partition whose last records are erased", async (t) => {
  using scene = await sceneOf(t);
  await scene.send("a x b x x");
  await scene.erase(1, 3, 4);
  for (const readUncommitted of [false, true]) {
    const groupId = String(readUncommitted);
    const consumer = scene.kafka.consumer({ groupId, readUncommitted, maxWaitTimeInMs: 50 });
    const ended = new Promise<void>((resolve) => {
      consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload }) => {
        if (payload.lastOffset === "4") resolve();
      });
    });
    const keys: string[] = [];
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({
      eachMessage: ({ message }) => Promise.resolve(void keys.push(String(message.key))),
    });
    await ended;
    await consumer.disconnect();
    assert.deepEqual(keys, ["a", "b"]);
  }
});

/** One fetch of at most `partitionMaxBytes`. Describes each batch by the offsets of its records and by its end. */
async function fetchBatches(
  client: KafkaClient,
  version: number,
  fetchOffset: number,
  partitionMaxBytes = 2 ** 20,
): Promise<string[]> {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes }] }];
  const { responses } = await client.ask(FETCH, version, { topics, maxBytes: 2 ** 20 });
  const records = Buffer.from(responses[0]?.partitions[0]?.records ?? []);
  return (records.length === 0 ? [] : splitBatches(records)).map((batch) => {
    const {
      firstOffset,
      crc,
      records: decoded,
    } = readRecordsBatch(Reader.from(Buffer.from(batch)));
    assert.equal(crc, crc32c(batch, BATCH_CRC_START));
    const offsets = decoded.map(({ offsetDelta }) => Number(firstOffset) + offsetDelta);
    return `${isMarkerBatch(batch) ? "marker" : "records"} ${offsets.join()}, end ${batchEndOffset(batch)}`;
  });
}

test("clients that deliver markers pass a trailing gap without a record at or after their position", async (t) => {
  using scene = await sceneOf(t);
  await scene.send("x a b");
  await scene.send("x x");
  await scene.erase(0, 3, 4);
  using client = await scene.connect();
  assert.deepEqual(await fetchBatches(client, 10, 3), ["marker 4, end 5"]);
  // kafka-go.
  await client.ask(API_VERSIONS, 0, {});
  assert.deepEqual(await fetchBatches(client, 10, 0), ["records 1,2, end 3"]);
  assert.deepEqual(await fetchBatches(client, 10, 3), ["marker 2, end 5"]);
  // kafka-python 2.0, which would also deserialize the erased record before its position.
  assert.deepEqual(await fetchBatches(client, 4, 1), ["records 1,2, end 3"]);
  assert.deepEqual(await fetchBatches(client, 4, 3), ["records 1,2, end 5"]);
  assert.deepEqual(await fetchBatches(client, 4, 4), ["records 1,2, end 5"]);
  await scene.send("c");
  assert.deepEqual(await fetchBatches(client, 4, 4), ["records 5, end 6"]);
});

test("Fetch 4 resumes in a gap that is too long for one request", async (t) => {
  using scene = await sceneOf(t);
  const count = kafkaGapReadsMax + 4;
  for (let at = 0; at <= count; at++) await scene.send("x");
  await scene.operator.ask("EraseRecords", { log: topic, from: 0, to: count });
  using client = await scene.connect();
  assert.deepEqual(await fetchBatches(client, 4, 0, 1), []);
  assert.deepEqual(await fetchBatches(client, 4, 0, 1), [`records ${count}, end ${count + 1}`]);
});

for (const policy of ["delete", "compact,delete"]) {
  test(`erased.records=empty delivers erased records, with cleanup.policy=${policy}`, async (t) => {
    using scene = await sceneOf(t, { "cleanup.policy": policy });
    await scene.send("a x b");
    await scene.erase(1);
    assert.deepEqual(await scene.read(0, ISOLATION.uncommitted), ["0:a", "2:b"]);

    const settings = { "cleanup.policy": policy, "erased.records": "empty" };
    await scene.operator.ask("SetTopic", { name: topic, partitions: 0, settings });
    assert.deepEqual(await scene.read(0, ISOLATION.uncommitted), ["0:a", "1:null", "2:b"]);
  });
}

test("the topic default skips erased records", async (t) => {
  using scene = await sceneOf(t, {}, DEFAULT_TOPIC);
  await scene.send("x a x");
  await scene.send("x b x", { gzip: true });
  await scene.send("x");
  await scene.erase(0, 2, 3, 5, 6);
  for (const isolation of Object.values(ISOLATION)) {
    assert.deepEqual(await scene.read(0, isolation), ["1:a", "4:b"]);
    assert.deepEqual(await scene.read(5, isolation, 1), []);
  }
});

test("@platformatic/kafka reads past an erased key, and reaches later records", async (t) => {
  using scene = await sceneOf(t);
  await scene.send("a x");
  await scene.send("x b x", { gzip: true });
  await scene.send("x", { commit: true });
  await scene.operator.ask("EraseKey", { log: topic, key: "x" });
  const consumer = new Consumer({
    clientId: "billing",
    groupId: "billing",
    bootstrapBrokers: [scene.agent.kafkaAddress ?? ""],
    deserializers: stringDeserializers,
  });
  const keys: string[] = [];
  try {
    const stream = await consumer.consume({ topics: [topic], mode: "earliest", maxWaitTime: 50 });
    for await (const { key } of stream) {
      keys.push(key);
      if (key === "b") await scene.send("c");
      if (key === "c") break;
    }
  } finally {
    await new Promise((resolve) => consumer.close(true, resolve));
  }
  assert.deepEqual(keys, ["a", "b", "c"]);
});

test("Kafka's tools set and see the setting, and an unknown value is rejected", async (t) => {
  using scene = await sceneOf(t);
  const name = "erased.records";
  const topics = ["skip", "drop"].map((value) => ({
    name: value,
    numPartitions: 1,
    replicationFactor: -1,
    configs: [{ name, value }],
  }));
  using client = await scene.connect();
  const created = await client.ask(CREATE_TOPICS, 7, { topics, timeoutMs: 30_000 });
  assert.deepEqual(
    created.topics.map(({ errorCode }) => errorCode),
    [0, 40],
  );
  const resources = [{ resourceType: 2, resourceName: "skip", configurationKeys: [name] }];
  const { results } = await client.ask(DESCRIBE_CONFIGS, 4, { resources });
  assert.equal(results[0]?.configs[0]?.value, "skip");
  const change = { name: topic, partitions: 0, settings: { [name]: "drop" } };
  await assert.rejects(scene.operator.ask("SetTopic", change), /must be "empty" or "skip"/);
});
