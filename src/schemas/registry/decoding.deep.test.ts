import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import kafkajs from "kafkajs";
import { HttpLog } from "#clients/browser";
import { connect } from "#clients/node";
import { startTestServer } from "#clients/test-server";

const COUNT = 6_000;
/** Makes the JSON of one stored batch larger than a read. */
const FIELD = "f".repeat(300);
const framed = (n: number, id = 1): Buffer =>
  Buffer.concat([Buffer.of(0, 0, 0, 0, id, 2 * String(n).length), Buffer.from(String(n))]);
const jsonOf = (n: number): string => `{"${FIELD}":"${n}"}`;
const numbers = Array.from({ length: COUNT }, (_, n) => n);

async function textsOf(records: AsyncIterable<{ text(): string | null }>): Promise<unknown[]> {
  const texts = [];
  for await (const record of records) texts.push(record.text());
  return texts;
}

describe("reads with decode", () => {
  let server: Awaited<ReturnType<typeof startTestServer>>;
  let client: ReturnType<typeof connect>;
  let kafka: kafkajs.Kafka;
  const decode = true;

  before(async () => {
    server = await startTestServer();
    client = connect(server.address);
    kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
    const schema = JSON.stringify({
      type: "record",
      name: "R",
      fields: [{ name: FIELD, type: "string" }],
    });
    const headers = { "content-type": "application/json" };
    const answer = await fetch(`${server.httpUrl}/subjects/many-value/versions`, {
      method: "POST",
      headers,
      body: JSON.stringify({ schema }),
    });
    assert.match(await answer.text(), /"id":1\b/);
    await client.createTopic("many", { partitions: 40 });
    const producer = kafka.producer({
      transactionalId: "t",
      idempotent: true,
      maxInFlightRequests: 1,
    });
    await producer.connect();
    for (const [part, compression, end] of [
      [numbers.slice(0, 3_000), 1, "commit"],
      [[-1], 0, "abort"],
      [numbers.slice(3_000), 0, "commit"],
    ] as const) {
      const transaction = await producer.transaction();
      await transaction.send({
        topic: "many",
        compression,
        messages: part.map((n) => ({ partition: 0, value: framed(n) })),
      });
      await transaction[end]();
    }
    await producer.disconnect();
  });

  after(async () => {
    await client.close();
    await server[Symbol.asyncDispose]();
  });

  test("return each committed record once, on gRPC and HTTP, from a partition and a whole topic", async () => {
    const http = new HttpLog(server.httpUrl, {});
    for (const source of [
      client.topic("many", { partition: 0 }),
      client.topic("many", { partition: "all" }),
      http.topic("many", { partition: 0 }),
      http.topic("many", { partition: "all" }),
    ]) {
      const texts = await textsOf(source.records({ decode }));
      assert.equal(texts.length, COUNT);
      assert.ok(texts.every((text, n) => text === jsonOf(n)));
    }
  });

  test("search the JSON in both directions", async () => {
    for (const [from, newestFirst] of [
      [client, true],
      [new HttpLog(server.httpUrl, {}), false],
    ] as const) {
      const found = [];
      for await (const page of from
        .topic("many", { partition: 0 })
        .search({ text: '999"}', decode, newestFirst })) {
        found.push(...page.records.map((record) => record.text()));
      }
      assert.deepEqual(
        newestFirst ? found.reverse() : found,
        numbers.filter((n) => n % 1000 === 999).map(jsonOf),
      );
    }
  });

  test("mark what they decode, and leave the rest as it is", async () => {
    const others = [framed(1, 9), framed(1).subarray(0, -1), Buffer.from("plain")];
    for (const value of others) {
      const { offset } = await client.produce({ key: framed(5), value, timestampMs: 7 });
      const record = await client.read(offset, { decode });
      assert.deepEqual(
        [record.key, record.value, record.headers[0]?.value].map((bytes) =>
          Buffer.from(bytes ?? []),
        ),
        [Buffer.from(jsonOf(5)), value, Buffer.from("1")],
      );
      assert.deepEqual(
        [record.offset, record.timestampMs, record.headers.map(({ key }) => key)],
        [offset, 7, ["proglog-key-schema"]],
      );
      assert.equal((await client.read(offset)).headers.length, 0);
    }
  });

  test("do not return an erased record", async () => {
    await client.createTopic("users");
    const topic = client.topic("users", { partition: 0 });
    await Promise.all(["a", "b", "c"].map((key, n) => topic.produce({ key, value: framed(n) })));
    assert.deepEqual(await textsOf(topic.records({ decode })), [0, 1, 2].map(jsonOf));
    await client.eraseKey("users", "b");
    assert.deepEqual(
      (await textsOf(topic.records({ decode }))).filter(Boolean),
      [0, 2].map(jsonOf),
    );
  });

  test("follow a partition that is added later", async () => {
    await client.createTopic("grown");
    await client.topic("grown", { partition: 0 }).produce({ value: framed(0) });
    const topic = new HttpLog(server.httpUrl, {}).topic("grown", { partition: "all" });
    for await (const record of topic.records({ decode, follow: true, limit: 2 })) {
      assert.equal(record.text(), jsonOf(record.partition));
      if (record.partition > 0) break;
      const admin = kafka.admin();
      await admin.createPartitions({ topicPartitions: [{ topic: "grown", count: 2 }] });
      await admin.disconnect();
      await client.topic("grown", { partition: 1 }).produce({ value: framed(1) });
    }
  });
});
