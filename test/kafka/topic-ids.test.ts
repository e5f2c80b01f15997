import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { METADATA } from "../../src/protocols/kafka/messages/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";

test("a topic has the same id for all clients, and another one when it is created again", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  const client = server.client();
  using kafka = await KafkaClient.open(server.kafka);
  const ids: (string | undefined)[] = [];
  for (let round = 0; round < 2; round++) {
    await client.topic("orders", { create: true }).produce({ value: "x" });
    const { value } = await client.topics().next();
    const request = { topics: [{ name: "orders" }], allowAutoTopicCreation: false };
    const { topics } = await kafka.ask(METADATA, 12, request);
    assert.equal(topics[0]?.topicId, value?.id);
    ids.push(value?.id);
    await cluster.ask("DeleteTopic", { name: "orders" });
  }
  assert.notEqual(ids[0], ids[1]);
});

test("a deletion for an earlier topic leaves the later one with its name", async () => {
  await using server = await startTestServer({ topics: ["orders"] });
  await using cluster = new ClusterClient(server.address);
  const epochOf = (): number | undefined =>
    server.agent.commitLog.partition({ topic: "orders", partition: 0 })?.topicEpoch;
  const earlier = { name: "orders", topicEpoch: epochOf() };
  await cluster.ask("DeleteTopic", earlier);
  await cluster.ask("CreateTopic", { name: "orders", partitions: 1, settings: {} });
  await assert.rejects(cluster.ask("DeleteTopic", earlier), { code: "UNKNOWN_LOG" });
  assert.notEqual(epochOf(), undefined);
});
