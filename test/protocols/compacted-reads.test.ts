/** A compacted topic, as the readers and writers of each protocol see it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { decodeBatch, encodeBatch, isMarkerBatch, splitBatches } from "../../src/base/index.ts";
import { connect as connectHttp } from "../../src/clients/browser/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import {
  DELETE_TOPICS,
  DESCRIBE_LOG_DIRS,
  FETCH,
  LIST_OFFSETS,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_FOR_LEADER_EPOCH,
} from "../../src/protocols/kafka/messages/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { TopicIds } from "../../src/server/service/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { RawProducer, TOPIC } from "../kafka/raw-producer.ts";
import { recordsAt } from "../../src/cluster/replica/records-at.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";

const TO = { topic: TOPIC, partition: 0 };
/** Of the offsets 0 to 19. The offsets 20 to 22 are an aborted transaction. */
const SURVIVORS = [5, 16, 17, 18, 19];
const timeOf = (offset: number): number => 1_000 + offset;

const start = (dataDir?: string): Promise<TestServer> =>
  startWithLongFetches({
    dataDir,
    topics: [{ name: TOPIC, settings: COMPACT_AT_ONCE }],
    settings: { compactionInterval: 3_600_000 },
  });

async function append({ agent }: TestServer, from: number, to: number): Promise<void> {
  const records = Array.from({ length: to - from }, (_, at) => {
    const offset = from + at;
    const key = Buffer.from(offset === 5 ? "rare" : `k${offset % 4}`);
    return { key, value: Buffer.from(`v${offset}`), timestampMs: timeOf(offset) };
  });
  const options = { to: TO, expectedOffset: from };
  await agent.replica.appends.appendBatch(encodeBatch(records, { nowMs: 1 }), options);
}

async function startCompacted(): Promise<TestServer> {
  const server = await start();
  await append(server, 0, 10);
  await append(server, 10, 20);
  using kafka = await KafkaClient.open(server.kafka);
  const producer = await RawProducer.start(kafka, "aborts");
  await producer.send("a", "b");
  assert.equal(await producer.end("abort"), 0);
  await compactWhole(server.agent.replica, TOPIC);
  return server;
}

async function offsetsOf(records: AsyncIterable<{ readonly offset: number }>): Promise<number[]> {
  const offsets: number[] = [];
  for await (const { offset } of records) offsets.push(offset);
  return offsets;
}

/** The offsets of all records in an answer, with an `m` for a marker. */
async function fetched(client: KafkaClient, fetchOffset: number, more = {}): Promise<string> {
  const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 1_000_000 }];
  const request = { maxWaitMs: 0, minBytes: 1, topics: [{ topic: TOPIC, partitions }], ...more };
  const answer = (await client.ask(FETCH, 11, request)).responses[0]?.partitions[0];
  assert.deepEqual([answer?.errorCode, answer?.logStartOffset], [0, 0]);
  return splitBatches(answer?.records ?? new Uint8Array())
    .flatMap((batch) =>
      decodeBatch(batch).map(({ offset }) => `${offset}${isMarkerBatch(batch) ? "m" : ""}`),
    )
    .join(" ");
}

test("gRPC and HTTP return the next record for a removed offset", async () => {
  await using server = await startCompacted();
  const grpc = server.client().topic(TOPIC);
  const http = connectHttp(server.httpUrl).topic(TOPIC);
  for (const topic of [grpc, http]) {
    assert.deepEqual([(await topic.read(0)).text(), (await topic.read(6)).text()], ["v5", "v16"]);
    await assert.rejects(topic.read(20), { code: "OFFSET_OUT_OF_RANGE" });
    assert.deepEqual(await offsetsOf(topic.records()), SURVIVORS);
    assert.deepEqual(await offsetsOf(topic.records({ from: 17 })), [17, 18, 19]);
    assert.deepEqual(await offsetsOf(topic.records({ from: 2, limit: 2 })), [5, 16]);
    assert.deepEqual(await offsetsOf(topic.records({ from: 20 })), []);
    const { lowest, next } = await topic.offsets();
    assert.deepEqual([lowest, next], [0, 23]);
  }
  await append(server, 23, 24);
  const all = [...SURVIVORS, 23];
  const whole = server.client().topic(TOPIC, { partition: "all" });
  assert.deepEqual(await offsetsOf(whole.records()), all);
  assert.deepEqual(await offsetsOf(grpc.consumer("loop", { follow: false })), all);
  for (const newestFirst of [false, true]) {
    const found: number[] = [];
    for await (const { records } of grpc.search({ text: "v", newestFirst })) {
      found.push(...records.map(({ offset }) => offset));
    }
    assert.deepEqual(found, newestFirst ? all.toReversed() : all);
  }
  for (const partition of ["0", "all"]) {
    const url = `${server.httpUrl}/v1/records?topic=${TOPIC}&partition=${partition}&follow=false`;
    const headers = { accept: "text/event-stream", "last-event-id": "7" };
    const events = await (await fetch(url, { headers })).text();
    const offsets = Array.from(events.matchAll(/"offset":(\d+)/g), ([, offset]) => Number(offset));
    assert.deepEqual(offsets, all.slice(1));
  }
});

test("a fetch reads on to the next record, and has a marker only at the end", async (t) => {
  await using server = await startCompacted();
  using client = await KafkaClient.open(server.kafka);
  assert.equal(await fetched(client, 20), "22m");
  await append(server, 23, 24);
  assert.equal(await fetched(client, 0), SURVIVORS.join(" "));
  assert.equal(await fetched(client, 20), "23");
  assert.equal(await fetched(client, 0, { isolationLevel: 1 }), `${SURVIVORS.join(" ")} 22m`);

  const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 50 });
  t.after(() => consumer.disconnect());
  const read: number[] = [];
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  await new Promise<void>((resolve) => {
    void consumer.run({
      eachMessage: ({ message: { offset } }) => {
        if (read.push(Number(offset)) > SURVIVORS.length) resolve();
        return Promise.resolve();
      },
    });
  });
  await consumer.disconnect();
  assert.deepEqual(read, [...SURVIVORS, 23]);
});

test("a fetch that waits across a switch has no record twice", async (t) => {
  await using server = await start();
  using client = await KafkaClient.open(server.kafka);
  await append(server, 0, 6);
  // The fetch is not told of commits, so that it reads next when the copy has both batches.
  const { replica } = server.agent;
  const records = recordsAt(replica, TO) ?? assert.fail();
  const waits = new Promise<() => void>((resolve) => {
    t.mock.method(
      Object.getPrototypeOf(records) as typeof records,
      "onCommit",
      (wake: () => void) => {
        resolve(wake);
        return () => undefined;
      },
    );
  });
  const answer = fetched(client, 0, { minBytes: 1_000, maxWaitMs: 60_000 });
  const wake = await waits;
  await append(server, 6, 8);
  await compactWhole(replica, TOPIC);
  wake();
  assert.equal(await answer, "0 1 2 3 4 5");
});

test("ListOffsets, leader epochs and the lag of a group count only the survivors", async () => {
  await using server = await startCompacted();
  using client = await KafkaClient.open(server.kafka);
  const offsetAt = async (timestamp: number): Promise<number | undefined> => {
    const topics = [{ name: TOPIC, partitions: [{ partitionIndex: 0, timestamp }] }];
    return (await client.ask(LIST_OFFSETS, 7, { topics })).topics[0]?.partitions[0]?.offset;
  };
  const found = [];
  for (const timestamp of [-2, -1, -3, 0, timeOf(6), timeOf(18), timeOf(20)]) {
    found.push(await offsetAt(timestamp));
  }
  assert.deepEqual(found, [0, 23, 19, 5, 16, 18, -1]);
  const topics = [{ topic: TOPIC, partitions: [{ partition: 0, leaderEpoch: 1 }] }];
  const epochs = await client.ask(OFFSET_FOR_LEADER_EPOCH, 4, { topics });
  assert.equal(epochs.topics[0]?.partitions[0]?.endOffset, 23);

  const lags = [];
  for (const committedOffset of [0, 19, 20]) {
    const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: "" }];
    await client.ask(OFFSET_COMMIT, 2, { groupId: "g", topics: [{ name: TOPIC, partitions }] });
    lags.push((await connectHttp(server.httpUrl).topicReaders([TOPIC])).readers[0]?.lagRecords);
  }
  assert.deepEqual(lags, [SURVIVORS.length, 1, 0]);
});

test("a repeated batch is a duplicate after a round, and expected offsets continue", async (t) => {
  const dataDir = makeFolder(t);
  await using before = await start(dataDir);
  let { appends } = before.agent.replica;
  const producer = await appends.createProducer("repeats");
  const send = (sequence: number) => {
    const records = [{ key: Buffer.from("k"), value: Buffer.from(`v${sequence}`) }];
    const batch = encodeBatch(records, { nowMs: 1, stamp: { ...producer, sequence } });
    return appends.appendBatch(batch, { to: TO });
  };
  await send(0);
  await before.close();
  // The batch of the copy that covers the first offset gets another term.
  await using server = await start(dataDir);
  ({ appends } = server.agent.replica);
  for (const sequence of [1, 2]) await send(sequence);
  await compactWhole(server.agent.replica, TOPIC);
  const answers = [await send(0), await send(2), await send(3)];
  assert.deepEqual(
    answers.map(({ baseOffset, duplicate }) => `${baseOffset} ${duplicate}`),
    ["0 true", "2 true", "3 false"],
  );
  await assert.rejects(append(server, 2, 3), { code: "OFFSET_MISMATCH" });
  await append(server, 4, 5);
});

test("no list shows a copy, and no request can name it", async () => {
  await using server = await startCompacted();
  const { replica } = server.agent;
  const { copy, sizeBytes } = replica.topicTable.named(TOPIC)?.partitions[0] ?? assert.fail();
  const topicEpoch = copy?.topicId ?? assert.fail();
  const topicId = new TopicIds(replica.servers().clusterId).of(topicEpoch);

  const listed: string[] = [];
  for await (const { name } of server.client().topics()) listed.push(name);
  assert.deepEqual(listed, [TOPIC]);
  const { topics: totals } = await connectHttp(server.httpUrl).topicPage();
  assert.deepEqual(
    totals.map(({ name, records }) => `${name} ${records}`),
    ["default 0", `${TOPIC} ${SURVIVORS.length}`],
  );
  const path = `/v1/records?topic=${TOPIC}&topic_epoch=${topicEpoch}`;
  assert.equal((await fetch(server.httpUrl + path)).status, 404);
  await using cluster = new ClusterClient(server.address);
  await assert.rejects(cluster.ask("DeleteTopic", { name: TOPIC, topicEpoch }), {
    code: "UNKNOWN_LOG",
  });

  using client = await KafkaClient.open(server.kafka);
  const metadata = async (topics: object[] | null) =>
    (await client.ask(METADATA, 12, { topics, allowAutoTopicCreation: false })).topics;
  assert.deepEqual(
    (await metadata(null)).map(({ name }) => name),
    [TOPIC],
  );
  const { results } = await client.ask(DESCRIBE_LOG_DIRS, 2, { topics: null });
  assert.deepEqual(
    results[0]?.topics.map(({ name, partitions }) => [name, partitions[0]?.partitionSize]),
    [[TOPIC, sizeBytes]],
  );
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }];
  const fetch13 = { maxWaitMs: 0, minBytes: 1, topics: [{ topicId, partitions }] };
  const deletion = { topics: [{ name: null, topicId }], timeoutMs: 60_000 };
  const errorCodes = [
    (await metadata([{ name: null, topicId }]))[0]?.errorCode,
    (await client.ask(FETCH, 13, fetch13)).responses[0]?.partitions[0]?.errorCode,
    (await client.ask(DELETE_TOPICS, 6, deletion)).responses[0]?.errorCode,
  ];
  assert.deepEqual(errorCodes, new Array(3).fill(KAFKA_ERROR.unknownTopicId));
  assert.deepEqual([replica.topicTable.size, replica.topicTable.partitionCount], [1, 1]);
});
