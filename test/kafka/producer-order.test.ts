/** Idempotent producers whose batches were refused by a server that stores later ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { INIT_PRODUCER_ID, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";

test("a batch is stored after one that was refused here and stored over another connection", async () => {
  await using server = await startTestServer();
  await using cluster = new ClusterClient(server.address);
  using first = await KafkaClient.open(server.kafka);
  using second = await KafkaClient.open(server.kafka);
  const unnamed = { transactionalId: null, transactionTimeoutMs: 1_000 };
  const { producerId: id } = await first.ask(INIT_PRODUCER_ID, 4, unnamed);

  const send = async (client: KafkaClient, sequence: number): Promise<number> => {
    const stamp = { id, epoch: 0, sequence };
    const records = encodeBatch([{ value: Buffer.from(`${sequence}`) }], { nowMs: 1, stamp });
    const topicData = [{ name: "orders", partitionData: [{ index: 0, records }] }];
    const answer = await client.ask(PRODUCE, 9, { acks: -1, timeoutMs: 5_000, topicData });
    return answer.responses[0]?.partitionResponses[0]?.errorCode ?? assert.fail();
  };

  assert.equal(await send(first, 0), 3, "there is no topic");
  await cluster.ask("CreateTopic", { name: "orders", partitions: 1, settings: {} });
  assert.equal(await send(first, 1), 3, "the first batch is missing");
  assert.equal(await send(second, 0), 0);
  assert.equal(await send(first, 2), 3, "the second batch is missing");
  assert.equal(await send(first, 1), 0);
  assert.equal(await send(first, 2), 0);

  const texts: string[] = [];
  for await (const record of server.client().topic("orders").records()) texts.push(record.text());
  assert.deepEqual(texts, ["0", "1", "2"]);
});
