/** Requests that wait behind a fetch when their client closes the connection. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { DELETE_TOPICS, FETCH, METADATA } from "../../src/protocols/kafka/messages/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { requestFrame } from "../support/kafka-frames.ts";

// librdkafka's consumer can ask for its topics as it closes, and a test then deletes them.
test("a client that has closed does not create a deleted topic again", async () => {
  await using server = await startWithLongFetches();
  using admin = await KafkaClient.open(server.kafka);
  const byName = { topics: [{ name: "orders" }], allowAutoTopicCreation: true };
  await admin.ask(METADATA, 12, byName);

  const [host, port] = server.kafka.split(":");
  const consumer = connect({ host, port: Number(port) }).resume();
  const closed = once(consumer, "close");
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }];
  const fetch = { maxWaitMs: 300, minBytes: 1, topics: [{ topic: "orders", partitions }] };
  consumer.end(Buffer.concat([requestFrame(FETCH, 12, fetch), requestFrame(METADATA, 12, byName)]));
  await once(consumer, "finish");
  await admin.ask(DELETE_TOPICS, 4, { topicNames: ["orders"], timeoutMs: 1000 });
  await closed;

  // Any creation that has begun is complete before this one.
  await admin.ask(METADATA, 12, { topics: [{ name: "later" }], allowAutoTopicCreation: true });
  const { topics } = await admin.ask(METADATA, 12, { topics: null });
  assert.deepEqual(
    topics.map(({ name }) => name),
    ["later"],
  );
});
