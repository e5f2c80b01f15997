import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import { pipeline } from "node:stream";
import { after, before, describe, test } from "node:test";
import kafkajs from "kafkajs";
import { until } from "../../../test/support/until.ts";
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

async function register(url: string): Promise<void> {
  const schema = { type: "record", name: "R", fields: [{ name: FIELD, type: "string" }] };
  const answer = await fetch(`${url}/subjects/many-value/versions`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ schema: JSON.stringify(schema) }),
  });
  assert.match(await answer.text(), /"id":1\b/);
}

describe("reads with decode", () => {
  let server: Awaited<ReturnType<typeof startTestServer>>;
  let client: ReturnType<typeof connect>;
  let kafka: kafkajs.Kafka;
  const decode = true;

  before(async () => {
    server = await startTestServer();
    client = connect(server.address, { recordBytesMax: 2 ** 24 });
    kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
    await register(server.httpUrl);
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
        [
          offset,
          7,
          ["proglog-key-schema", ...(value === others[1] ? ["proglog-value-undecoded"] : [])],
        ],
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

  test("decode large records between small ones, also compressed", async () => {
    await client.createTopic("large", { settings: { "max.message.bytes": String(2 ** 24) } });
    const text = "x".repeat(2 ** 21);
    const large = Buffer.concat([Buffer.of(0, 0, 0, 0, 1, 128, 128, 128, 2), Buffer.from(text)]);
    const producer = kafka.producer();
    await producer.connect();
    const messages = [framed(0), large, framed(2)].map((value) => ({ value }));
    for (const compression of [0, 1]) {
      await producer.send({ topic: "large", compression, messages });
    }
    await producer.disconnect();
    const expected = [jsonOf(0), JSON.stringify({ [FIELD]: text }), jsonOf(2)];
    for (const from of [client, new HttpLog(server.httpUrl, {})]) {
      const topic = from.topic("large", { partition: 0 });
      const texts = await textsOf(topic.records({ decode }));
      assert.deepEqual(
        texts.map((each) => expected.indexOf(each as string)),
        [0, 1, 2, 0, 1, 2],
      );
      assert.ok((await topic.read(4, { decode })).text() === expected[1]);
      const found = [];
      for await (const page of topic.search({ text: 'x"}', decode })) found.push(...page.records);
      assert.deepEqual(new Set(found.map(({ offset }) => offset)), new Set([1, 4]));
    }
  });

  test("return what compaction and the deletion of old records have left", async () => {
    const settings = { "cleanup.policy": "compact,delete", "max.compaction.lag.ms": "1" };
    await client.createTopic("state", { settings });
    const topic = client.topic("state", { partition: 0 });
    const keys = ["a", "b", "a", "c", "c", "d"];
    await Promise.all(keys.map((key, n) => topic.produce({ key, value: framed(n) })));
    await until(async () => (await textsOf(topic.records())).length === 4);
    assert.deepEqual(await textsOf(topic.records({ decode })), [1, 2, 4, 5].map(jsonOf));
    assert.deepEqual(await textsOf(topic.records({ decode, from: 3 })), [4, 5].map(jsonOf));
    const admin = kafka.admin();
    await admin.fetchTopicOffsets("state");
    await admin.deleteTopicRecords({ topic: "state", partitions: [{ partition: 0, offset: "2" }] });
    await admin.disconnect();
    assert.deepEqual(await textsOf(topic.records({ decode })), [2, 4, 5].map(jsonOf));
    await assert.rejects(topic.read(1, { decode }), { code: "OFFSET_OUT_OF_RANGE" });
  });

  test("continue after a broken connection, but not in a log with other records", async (t) => {
    await using restored = await startTestServer();
    await register(restored.httpUrl);
    for (let n = 0; n < 9; n++) await restored.client().produce({ value: framed(n) });
    let target = server;
    const sockets: Socket[] = [];
    const proxy = createServer((socket) => {
      sockets.push(socket);
      const port = Number(target.address.split(":").at(-1));
      pipeline(socket, createConnection(port, "127.0.0.1"), socket, () => undefined);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    await using reader = connect(`ipv4:127.0.0.1:${(proxy.address() as AddressInfo).port}`);
    const { next: from } = await client.offsets();
    const stream = reader.records({ decode, from, follow: true });
    for (const pair of [
      [10, 11],
      [12, 13],
    ]) {
      await Promise.all(pair.map((n) => client.produce({ value: framed(n) })));
      for (const n of pair) assert.equal((await stream.next()).value?.text(), jsonOf(n));
      for (const socket of sockets) socket.destroy();
    }
    target = restored;
    await assert.rejects(stream.next(), { code: "DATA_LOSS", message: /restored/ });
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
