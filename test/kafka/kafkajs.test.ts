/** kafkajs produces, reads and administers topics, through the port for Kafka's clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import type { Consumer, ConsumerEvents } from "kafkajs";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = kafkajs;

test("kafkajs produces to a new topic, and our client reads it", async () => {
  await using server = await startTestServer();
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  const headers = { kind: "test" };
  const messages = ["a", "b"].map((value) => ({ key: `k-${value}`, value, headers }));
  const [sent] = await producer.send({ topic: "orders", messages });
  assert.deepEqual([sent?.errorCode, sent?.baseOffset], [0, "0"]);
  const compression = CompressionTypes.GZIP;
  const [second] = await producer.send({ topic: "orders", messages, compression });
  assert.equal(second?.baseOffset, "2");
  await producer.disconnect();
  const read: string[] = [];
  for await (const record of server.client().topic("orders").records({ from: "start" })) {
    read.push(`${record.offset} ${record.text()} ${record.headers[0]?.key}`);
  }
  assert.deepEqual(read, ["0 a kind", "1 b kind", "2 a kind", "3 b kind"]);
});

test("consumers of a group share the partitions, and go on where the group has stopped", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  await cluster.ask("CreateTopic", { name: "orders", partitions: 2, settings: {} });
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  const send = (...values: string[]): Promise<unknown> =>
    producer.send({
      topic: "orders",
      messages: values.map((value, at) => ({ value, partition: at % 2 })),
    });
  await send("a", "b", "c", "d");

  const seen: string[] = [];
  let expected = 0;
  let complete = (): void => undefined;
  const received = (count: number): Promise<void> => {
    expected = count;
    return new Promise((resolve) => {
      complete = resolve;
      if (seen.length >= count) resolve();
    });
  };
  const consume = async (): Promise<Consumer> => {
    const consumer = kafka.consumer({
      groupId: "readers",
      heartbeatInterval: 100,
      maxWaitTimeInMs: 100,
    });
    await consumer.connect();
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({
      eachMessage: ({ message }) => {
        seen.push(String(message.value));
        if (seen.length >= expected) complete();
        return Promise.resolve();
      },
    });
    return consumer;
  };
  const first = await consume();
  await received(4);
  const joined = once(first, first.events.GROUP_JOIN);
  const second = await consume();
  await joined;
  const admin = kafka.admin();
  await admin.connect();
  const { groups } = await admin.describeGroups(["readers"]);
  assert.deepEqual([groups[0]?.state, groups[0]?.members.length], ["Stable", 2]);
  await send("e", "f");
  await received(6);
  await first.disconnect();
  await second.disconnect();
  const offsets = await admin.fetchOffsets({ groupId: "readers", topics: ["orders"] });
  const committed = offsets[0]?.partitions.map(({ offset }) => offset);
  assert.deepEqual(committed, ["3", "3"]);
  await send("g", "h");
  const third = await consume();
  await received(8);
  await third.disconnect();
  await admin.disconnect();
  await producer.disconnect();
  assert.deepEqual(seen.toSorted(), ["a", "b", "c", "d", "e", "f", "g", "h"]);
});

test("kafkajs administers topics", async () => {
  await using server = await startTestServer();
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const admin = kafka.admin();
  await admin.connect();
  const configEntries = [{ name: "retention.ms", value: "60000" }];
  const topics = [{ topic: "orders", numPartitions: 2, configEntries }];
  assert.equal(await admin.createTopics({ topics }), true);
  assert.equal(await admin.createTopics({ topics }), false, "the topic exists");
  await admin.createPartitions({ topicPartitions: [{ topic: "orders", count: 3 }] });
  assert.deepEqual(await admin.listTopics(), ["orders"]);
  const described = await admin.fetchTopicMetadata({ topics: ["orders"] });
  assert.equal(described.topics[0]?.partitions.length, 3);

  const resources = [{ type: ConfigResourceTypes.TOPIC, name: "orders" }];
  const valueOf = async (name: string): Promise<unknown> => {
    const { resources: found } = await admin.describeConfigs({ includeSynonyms: false, resources });
    return found[0]?.configEntries.find(({ configName }) => configName === name)?.configValue;
  };
  assert.equal(await valueOf("retention.ms"), "60000");
  const changed = [{ name: "cleanup.policy", value: "compact,delete" }];
  await admin.alterConfigs({
    validateOnly: false,
    resources: [{ type: ConfigResourceTypes.TOPIC, name: "orders", configEntries: changed }],
  });
  assert.deepEqual(
    [await valueOf("retention.ms"), await valueOf("cleanup.policy")],
    ["-1", "compact,delete"],
  );
  const unknown = [{ name: "no.such.setting", value: "1" }];
  await assert.rejects(
    admin.createTopics({ topics: [{ topic: "other", configEntries: unknown }] }),
    /Topic creation errors/,
  );

  const producer = kafka.producer();
  await producer.connect();
  const messages = ["a", "b", "c"].map((value) => ({ value, partition: 0 }));
  await producer.send({ topic: "orders", messages });
  await producer.disconnect();
  await admin.deleteTopicRecords({ topic: "orders", partitions: [{ partition: 0, offset: "2" }] });
  const [first] = (await admin.fetchTopicOffsets("orders")).filter(
    ({ partition }) => partition === 0,
  );
  assert.deepEqual([first?.low, first?.high], ["2", "3"]);
  const { brokers, controller, clusterId } = await admin.describeCluster();
  assert.deepEqual([brokers.length, brokers[0]?.nodeId === controller], [1, true]);
  assert.ok(clusterId !== "");
  await admin.deleteTopics({ topics: ["orders"] });
  assert.deepEqual(await admin.listTopics(), []);
  await admin.disconnect();
});

/** Resolves after the next event of a consumer. */
function once(consumer: Consumer, event: ConsumerEvents["GROUP_JOIN"]): Promise<void> {
  return new Promise((resolve) => {
    const remove = consumer.on(event, () => {
      remove();
      resolve();
    });
  });
}

test("a group that kafkajs resets to the earliest offset begins with the first record", async (t) => {
  await using server = await startTestServer();
  await server.client().topic("orders", { create: true }).produce({ value: "a" });
  const admin = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING }).admin();
  t.after(() => admin.disconnect());
  const groupId = "billing";
  const offsetOf = async (resolveOffsets: boolean): Promise<string | undefined> => {
    const [topic] = await admin.fetchOffsets({ groupId, topics: ["orders"], resolveOffsets });
    return topic?.partitions[0]?.offset;
  };
  await admin.resetOffsets({ groupId, topic: "orders", earliest: true });
  assert.deepEqual([await offsetOf(false), await offsetOf(true)], ["-2", "0"]);
});
