/** @platformatic/kafka produces and reads, through the port for Kafka's clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Admin,
  Consumer,
  Producer,
  stringDeserializers,
  stringSerializers,
} from "@platformatic/kafka";
import { startTestServer } from "../../src/clients/test-server/index.ts";

test("@platformatic/kafka produces, and a group goes on where it has stopped, with either protocol", async () => {
  await using server = await startTestServer();
  const common = { clientId: "test", bootstrapBrokers: [server.kafka], autocreateTopics: true };
  const producer = new Producer({ ...common, serializers: stringSerializers });
  const send = (...values: string[]): Promise<unknown> =>
    producer.send({ messages: values.map((value) => ({ topic: "orders", key: "k", value })) });

  const readTwo = async (groupProtocol: "classic" | "consumer" = "classic"): Promise<string[]> => {
    const deserializers = stringDeserializers;
    const consumer = new Consumer({ ...common, groupId: "readers", groupProtocol, deserializers });
    const stream = await consumer.consume({
      topics: ["orders"],
      mode: "committed",
      fallbackMode: "earliest",
      autocommit: false,
      maxWaitTime: 100,
    });
    const values: string[] = [];
    for await (const message of stream) {
      values.push(`${message.offset} ${message.value}`);
      await message.commit();
      if (values.length === 2) break;
    }
    await consumer.close();
    return values;
  };
  await send("a", "b", "c", "d", "e", "f", "g", "h");
  assert.deepEqual(await readTwo(), ["0 a", "1 b"]);
  assert.deepEqual(await readTwo(), ["2 c", "3 d"]);
  assert.deepEqual(await readTwo("consumer"), ["4 e", "5 f"]);
  assert.deepEqual(await readTwo(), ["6 g", "7 h"]);
  await producer.close();
});

test("@platformatic/kafka creates and deletes a topic", async (t) => {
  await using server = await startTestServer();
  const admin = new Admin({ clientId: "test", bootstrapBrokers: [server.kafka] });
  t.after(() => admin.close());
  const [created] = await admin.createTopics({ topics: ["orders"], partitions: 3, replicas: 1 });
  const { topics } = await admin.metadata({ topics: ["orders"], forceUpdate: true });
  assert.deepEqual([created?.partitions, created?.id], [3, topics.get("orders")?.id]);
  await admin.deleteTopics({ topics: ["orders"] });
  assert.equal((await server.client().topics().next()).done, true);
});
