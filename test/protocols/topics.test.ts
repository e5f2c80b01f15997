import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

describe("topics", () => {
  let server: Awaited<ReturnType<typeof startTestServer>>;
  let client: Client;
  let http: string;

  before(async () => {
    server = await startTestServer();
    client = connect(server.address);
    http = `http://${server.address}`;
  });
  after(async () => {
    await client.close();
    await server.close();
  });

  const control = async (work: (cluster: ClusterClient) => Promise<unknown>): Promise<void> => {
    const cluster = new ClusterClient(server.address);
    await work(cluster).finally(() => cluster.close());
  };

  const call = async (path: string, body?: string): Promise<[number, string]> => {
    const init = body === undefined ? {} : { method: "POST", body };
    const response = await fetch(`${http}${path}`, init);
    return [response.status, await response.text()];
  };

  async function textsOf(topic: string, partition = 0): Promise<string[]> {
    const texts: string[] = [];
    for await (const record of client.topic(topic, { partition }).records()) {
      texts.push(record.text());
    }
    return texts;
  }

  test("a topic has its own records, and the client's methods", async () => {
    await control((cluster) =>
      cluster.ask("CreateTopic", {
        name: "orders",
        partitions: 2,
        settings: { "retention.ms": "9999999" },
      }),
    );
    const orders = client.topic("orders", { partition: 0 });
    await client.produce({ value: "in default" });
    assert.equal((await orders.produce({ key: "o-17", value: '{"id":17}' })).offset, 0);
    assert.equal((await orders.produce({ value: "second" }, { expectedOffset: 1 })).offset, 1);
    assert.deepEqual((await orders.read(0)).json(), { id: 17 });
    assert.deepEqual(await textsOf("orders"), ['{"id":17}', "second"]);
    assert.deepEqual(await textsOf("orders", 1), []);
    assert.deepEqual(await orders.offsets(), { lowest: 0, next: 2, atTimestamp: undefined });
    const { value: topic } = await client.topics({ prefix: "ord" }).next();
    assert.ok(topic);
    assert.deepEqual(topic.settings, { "retention.ms": "9999999" });
    assert.equal(topic.partitions.length, 2);
    assert.deepEqual(await client.reclaimStatus(), {
      reclaimableBytes: 0,
      reclaimedBytes: 0,
      pendingErasures: 0,
    });
    assert.match(topic.id, /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
  });

  test("an unknown topic is refused with a similar name, for appends and reads", async () => {
    const refused = { code: "UNKNOWN_LOG", message: /no topic "oders"; did you mean "orders"/ };
    const wrong = client.topic("oders");
    await assert.rejects(wrong.produce({ value: "x" }), refused);
    await assert.rejects(wrong.read(0), refused);
    await assert.rejects(wrong.records().next(), refused);
    assert.throws(() => client.topic("a b"), { code: "INVALID_ARGUMENT" });
  });

  test("one producer writes to many topics, in the order of each", async () => {
    await using producer = client.producer();
    const sent = [];
    for (let round = 0; round < 20; round++) {
      for (let customer = 0; customer < 50; customer++) {
        const options = { topic: `customer-${customer}`, create: true };
        sent.push(await producer.send({ value: `${customer}/${round}` }, options));
      }
    }
    await producer.send({ value: "default" });
    await producer.flush();
    assert.equal((await sent[999]?.ack)?.offset, 19);
    for (const customer of [0, 7, 49]) {
      const expected = Array.from({ length: 20 }, (_, round) => `${customer}/${round}`);
      assert.deepEqual(await textsOf(`customer-${customer}`), expected);
    }
  });

  test("a producer counts the records of its own topic once, whether or not they name it", async () => {
    for (const name of ["default", "own"]) {
      const topic = client.topic(name, { create: true });
      await using producer = topic.producer();
      const unnamed = await producer.send({ value: "same" });
      const named = await producer.send({ value: "same" }, { topic: name });
      const [one, other] = await Promise.all([unnamed.ack, named.ack]);
      assert.deepEqual([other.offset - one.offset, other.duplicate], [1, false], name);
    }
  });

  test("an append to several topics is whole or absent", async () => {
    const [orders, stock] = await client.produceAll([
      { topic: "both-orders", records: [{ value: "a" }, { value: "b" }], create: true },
      { topic: "both-stock", records: [{ value: "-1" }], create: true },
    ]);
    assert.deepEqual([orders, stock], [{ offset: 0 }, { offset: 0 }]);
    const half = client.produceAll([
      { topic: "both-orders", records: [{ value: "c" }] },
      { topic: "both-stock", records: [{ value: "-1" }], expectedOffset: 7 },
    ]);
    await assert.rejects(half, { code: "OFFSET_MISMATCH", notAppended: true });
    assert.deepEqual(await textsOf("both-orders"), ["a", "b"]);
  });

  test("a reader that follows a topic gets new records, and an error when it is deleted", async () => {
    const session = client.topic("session", { create: true });
    await session.produce({ value: "1" });
    const records = session.records({ follow: true });
    assert.equal((await records.next()).value?.text(), "1");
    const next = records.next();
    await client.produce({ value: "another topic" });
    await session.produce({ value: "2" });
    assert.equal((await next).value?.text(), "2");
    const last = records.next();
    last.catch(() => undefined);
    await control((cluster) => cluster.ask("DeleteTopic", { name: "session" }));
    await assert.rejects(last, { code: "UNKNOWN_LOG" });
  });

  test("a topic that is created again begins anew for clients of the former one", async () => {
    const again = client.topic("again", { create: true });
    await using producer = client.producer();
    const send = async (value: string): Promise<void> => {
      await producer.send({ value }, { topic: "again", create: true });
      await producer.flush();
    };
    for (const value of ["a", "b", "c"]) await again.produce({ value });
    await send("d");
    const [former] = await Promise.all([again.offsets(), textsOf("again")]);
    assert.equal(former.next, 4);

    await control((cluster) => cluster.ask("DeleteTopic", { name: "again" }));
    await send("e");
    assert.equal((await again.read(0)).text(), "e");
    assert.deepEqual(await textsOf("again"), ["e"]);
    await assert.rejects(again.read(1), { code: "OFFSET_OUT_OF_RANGE" });

    const page = connectPage(http).topic("again");
    assert.equal((await page.read(0)).text(), "e");
    const [, answer] = await call("/v1/offsets?topic=again");
    const { topic_epoch: epoch } = JSON.parse(answer) as { topic_epoch: number };
    const [status, refusal] = await call(`/v1/records?topic=again&topic_epoch=${epoch - 1}`);
    assert.equal(status, 404);
    assert.match(refusal, /UNKNOWN_LOG.*a new topic was created with the same name/);
    assert.equal((await call(`/v1/records?topic=again&topic_epoch=${epoch}`))[0], 200);
    // The offset is that of the former topic.
    const fresh = `min_offset=3&topic_epoch_min=${epoch - 1}`;
    assert.equal((await call(`/v1/records?topic=again&${fresh}`))[0], 200);
  });

  test("topics over HTTP", async () => {
    assert.equal((await call("/v1/records?topic=web", '{"value":"x"}'))[0], 404);
    const [created, appended] = await call("/v1/records?topic=web&create=true", '{"value":"x"}');
    assert.equal(created, 200);
    assert.match(appended, /^\{"offsets":\[0\],"topic_epoch":\d+,"receipt":"[\w-]+"\}\n$/);
    const [status, records] = await call("/v1/records?topic=web&offset=0");
    assert.equal(status, 200);
    assert.equal((JSON.parse(records) as { value: string }).value, "x");
    const [, offsets] = await call("/v1/offsets?topic=web");
    assert.match(offsets, /^\{"lowest":0,"next":1,"topic_epoch":\d+\}\n$/);
    const [, list] = await call("/v1/topics?prefix=we");
    assert.deepEqual(
      (JSON.parse(list) as { topics: { name: string }[] }).topics.map(({ name }) => name),
      ["web"],
    );
  });
});
