/** What MirrorMaker copies with the shipped files. `npm run prove` runs the real one. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { topicSettingNames } from "../../src/base/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { TOPIC_CONFIGS } from "../../src/protocols/kafka/topic-configs.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { root } from "../support/root.ts";

const TOPIC_RESOURCE = 2;
/** MirrorMaker never copies a value from this source. */
const STATIC_BROKER_CONFIG = 4;

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const rollback = read("deploy/mirror-maker/to-kafka.properties");

function isCopiedBack(name: string): boolean {
  const [, excluded] =
    /config\.properties\.exclude = (.+)/.exec(rollback.replaceAll(/\\\n */g, "")) ?? assert.fail();
  return !new RegExp(`^(?:${excluded})$`).test(name);
}

test("a rollback copies no setting that Kafka would reject", () => {
  const own = topicSettingNames().filter((name) => !TOPIC_CONFIGS.has(name));
  assert.ok(own.includes("schema.validation"));
  const others = ["proglog.sources", "owner", "remote.storage.enable", "message.format.version"];
  assert.deepEqual([...own, ...others].filter(isCopiedBack), []);
});

test("the manual quotes the rollback file", () => {
  const page = read("docs/reference/migration.md");
  const quoted = /```properties\n([^`]+)```/.exec(page)?.[1] ?? assert.fail();
  assert.ok(rollback.includes(quoted));
});

test("a tiered topic of Kafka 3 can be copied in, and takes its default retention back", async () => {
  await using server = await startTestServer({ settings: { kafkaTopicRetentionMs: 60_000 } });
  using client = await KafkaClient.open(server.kafka);
  const configs = [
    { name: "remote.storage.enable", value: "true" },
    { name: "message.format.version", value: "3.0-IV1" },
    { name: "message.downconversion.enable", value: "false" },
  ];
  const topics = [{ name: "clicks", numPartitions: 1, replicationFactor: 1, configs }];
  assert.equal((await client.ask(kafka.CREATE_TOPICS, 7, { topics })).topics[0]?.errorCode, 0);

  const configurationKeys = ["retention.bytes", "retention.ms"];
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: "clicks", configurationKeys }];
  const { results } = await client.ask(kafka.DESCRIBE_CONFIGS, 4, { resources });
  const copied = results[0]?.configs
    .filter(({ name, configSource }) => isCopiedBack(name) && configSource !== STATIC_BROKER_CONFIG)
    .map(({ value }) => value);
  assert.deepEqual(copied, ["-1", "60000"]);
  assert.match(rollback, /^old->new\.use\.defaults\.from = source$/m);
});

test("both files compress with gzip, in which a record above the limit fits a topic with defaults", async () => {
  for (const file of [read("deploy/mirror-maker/from-kafka.properties"), rollback]) {
    assert.match(file, /^new\.producer\.compression\.type = gzip$/m);
  }
  await using server = await startTestServer();
  const client = server.client();
  await client.createTopic("documents");
  const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  const value = "document".repeat(170_000);
  const compression = kafkajs.CompressionTypes.GZIP;
  await producer
    .send({ topic: "documents", compression, messages: [{ value }] })
    .finally(() => producer.disconnect());
  assert.ok((await client.topic("documents").read(0)).text() === value);
});
