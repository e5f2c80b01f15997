/** The partitions and the retention of topics that Kafka's clients create. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CREATE_TOPICS,
  DESCRIBE_CONFIGS,
  METADATA,
} from "../../src/protocols/kafka/messages/index.ts";
import { ProglogError } from "../../src/base/index.ts";
import { Appends } from "../../src/cluster/replica/appends/appends.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { hearing } from "../support/heard.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

const RESOURCE = { topic: 2, broker: 4 };
const settings = {
  kafkaTopicPartitions: 3,
  kafkaTopicRetentionMs: 60_000,
  kafkaTopicRetentionBytes: 4_096,
};

async function valuesOf(
  client: KafkaClient,
  resourceType: number,
  resourceName: string,
  configurationKeys: readonly string[] = ["retention.bytes", "retention.ms"],
): Promise<unknown[]> {
  const resources = [{ resourceType, resourceName, configurationKeys }];
  const { results } = await client.ask(DESCRIBE_CONFIGS, 4, { resources });
  const configs = results[0]?.configs ?? [];
  return configurationKeys.map((key) => configs.find(({ name }) => name === key)?.value);
}

test("all clients that ask for a new topic at once see it with the server's defaults", async (t) => {
  await using server = await startTestServer({ settings });
  const clients = await Promise.all([1, 2, 3].map(() => KafkaClient.open(server.kafka)));
  t.after(() => clients.forEach((client) => client[Symbol.dispose]()));
  const request = { topics: [{ name: "orders" }], allowAutoTopicCreation: true };
  const answers = await Promise.all(clients.map((client) => client.ask(METADATA, 12, request)));
  assert.deepEqual(
    answers.map(({ topics }) => topics[0]?.partitions.length),
    [3, 3, 3],
  );
  using client = await KafkaClient.open(server.kafka);
  assert.deepEqual(await valuesOf(client, RESOURCE.topic, "orders"), ["4096", "60000"]);
  const broker = String(answers[0]?.controllerId);
  const keys = ["num.partitions", "log.retention.bytes", "log.retention.ms"];
  assert.deepEqual(await valuesOf(client, RESOURCE.broker, broker, keys), ["3", "4096", "60000"]);
});

test("a full topic table gives no client a topic without the server's defaults", async (t) => {
  await using server = await startTestServer({ settings });
  using client = await KafkaClient.open(server.kafka);
  const full = new ProglogError("RESOURCE_EXHAUSTED", "the topic table is full");
  const { mock } = t.mock.method(Appends.prototype, "changeTopic", () => Promise.reject(full));
  const request = { topics: [{ name: "orders" }], allowAutoTopicCreation: true };
  const { topics } = await client.ask(METADATA, 12, request);
  assert.equal(mock.callCount(), 1);
  assert.deepEqual([topics[0]?.errorCode, topics[0]?.partitions], [3, []]);
});

test("only internal names are not created on first use, and each is logged once", async (t) => {
  const { observer, events } = hearing();
  const agent = await startServer(t, { kafkaPort: "auto", kafkaCreateTopics: true }, { observer });
  using client = await KafkaClient.open(agent.kafkaAddress ?? "");
  const errorsOf = async (names: readonly string[]): Promise<number[]> => {
    const request = { topics: names.map((name) => ({ name })), allowAutoTopicCreation: true };
    return (await client.ask(METADATA, 12, request)).topics.map(({ errorCode }) => errorCode);
  };
  assert.deepEqual(await errorsOf(["__debezium-heartbeat.shop", "_own"]), [0, 0]);
  const reserved = ["__consumer_offsets", "__transaction_state", "__proglog_schemas"];
  assert.deepEqual(await errorsOf(reserved), [3, 3, 3]);
  assert.deepEqual(await errorsOf(reserved), [3, 3, 3]);
  const logged = events
    .filter(({ event }) => event === "kafka.topic-not-created")
    .map(({ fields }) => String(fields["reason"]).split('"')[1]);
  assert.deepEqual(logged, reserved);
});

test("the list of all topics has default only once it has records", async () => {
  await using server = await startTestServer();
  using client = await KafkaClient.open(server.kafka);
  const names = async (): Promise<unknown[]> =>
    (await client.ask(METADATA, 12, { topics: null })).topics.map(({ name }) => name);
  assert.deepEqual(await names(), []);
  await server.agent.commitLog.append({ value: null }, {});
  assert.deepEqual(await names(), ["default"]);
});

test("CreateTopics gets the defaults for what it does not state", async () => {
  await using server = await startTestServer({ settings });
  using client = await KafkaClient.open(server.kafka);
  const configs = [{ name: "retention.ms", value: "-1" }];
  const { topics } = await client.ask(CREATE_TOPICS, 7, {
    topics: [
      { name: "plain", numPartitions: -1, replicationFactor: -1 },
      { name: "own", numPartitions: 2, replicationFactor: -1, configs },
    ],
  });
  assert.deepEqual(
    topics.map(({ numPartitions }) => numPartitions),
    [3, 2],
  );
  assert.deepEqual(await valuesOf(client, RESOURCE.topic, "plain"), ["4096", "60000"]);
  assert.deepEqual(await valuesOf(client, RESOURCE.topic, "own"), ["4096", "-1"]);
});

test("a topic cannot have 0 partitions by default", async () => {
  await assert.rejects(startTestServer({ settings: { kafkaTopicPartitions: 0 } }), {
    code: "CONFIGURATION",
    message: /is not a number from 1 to 1024/,
  });
});
