/** `client.close()` stores the records that the client has accepted, or rejects. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { z } from "zod";
import { Deferred } from "../../src/base/index.ts";
import { type Client, connect, json } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

const RECORD = { value: "1" };
const LOST = /records may be lost/;
const SLOW = json(z.number().refine(() => nextTurn(true)));

type Append = () => Promise<unknown>;

const WAYS: Readonly<Record<string, (client: Client, topic: string) => Append | Promise<Append>>> =
  {
    produce: (client, topic) => () => client.topic(topic).produce(RECORD),
    whole: (client, topic) => () => client.topic(topic, { partition: "all" }).produce(RECORD),
    priority: (client, topic) => () => client.topic(topic).produce(RECORD, { priority: "normal" }),
    dedupe: (client, topic) => () =>
      client.topic(topic).produce(RECORD, { dedupeId: crypto.randomUUID() }),
    produceAll: (client, topic) => () => client.produceAll([{ topic, records: [RECORD] }]),
    typed: (client, topic) => () => client.topic(topic).typed(SLOW).produce(1),
    send: (client, topic) => {
      const producer = client.topic(topic).producer({ lingerMs: 3_600_000 });
      return () => producer.send(RECORD);
    },
    "typed-send": (client, topic) => {
      const producer = client.topic(topic).typed(SLOW).producer({ lingerMs: 3_600_000 });
      return () => producer.send(1);
    },
    add: async (client, topic) => {
      const queue = await client.queue(topic, { schema: SLOW });
      return () => queue.add(1);
    },
    addAll: async (client, topic) => {
      const queue = await client.queue(topic, { schema: SLOW });
      return () => queue.addAll([{ data: 1 }]);
    },
  };

test("appends that have not been awaited are stored, and later ones are rejected", async () => {
  await using server = await startTestServer({ topics: Object.keys(WAYS) });
  for (const [topic, open] of Object.entries(WAYS)) {
    const client = connect(server.address);
    const append = await open(client, topic);
    await Promise.all([append(), append(), client[Symbol.asyncDispose]()]);
    await assert.rejects(append(), { code: "CLOSED" }, topic);
    assert.equal((await server.records(topic)).length, 2, topic);
  }
});

test("a loop of appends does not keep the client open", async () => {
  await using server = await startTestServer({ topics: ["out"] });
  const client = connect(server.address);
  const loop = async (): Promise<void> => {
    for (let count = 0; count < 10_000; count++) await client.topic("out").produce(RECORD);
  };
  await Promise.all([
    assert.rejects(Promise.all([loop(), loop()]), { code: "CLOSED" }),
    client.close(),
  ]);
});

test("close rejects if a running append times out, but not if it is invalid", async () => {
  await using server = await startTestServer();
  const first = connect(server.address);
  await Promise.all([
    assert.rejects(first.topic("missing").produce(RECORD), { code: "UNKNOWN_LOG" }),
    first.close(),
  ]);
  const second = connect(server.address, { timeoutMs: 0 });
  await Promise.all([assert.rejects(second.produce(RECORD)), assert.rejects(second.close(), LOST)]);
});

test("close rejects if a producer has lost records earlier, unless flush has reported that", async () => {
  await using server = await startTestServer();
  for (const isReported of [false, true]) {
    const client = connect(server.address);
    const producer = client.topic("missing").producer();
    await assert.rejects((await producer.send(RECORD)).ack);
    if (isReported) await assert.rejects(producer.flush());
    else await assert.rejects(client.close(), { code: "UNKNOWN_LOG", message: LOST });
    await client.close();
  }
});

test("close in a handler waits for the buffered records", async () => {
  await using server = await startTestServer({ topics: ["in", "out"] });
  const client = connect(server.address);
  await client.topic("in").produce(RECORD);
  const stored = new Deferred<number>();
  await client
    .topic("in")
    .consumer("g")
    .run(async () => {
      await client.topic("out").producer({ lingerMs: 3_600_000 }).send(RECORD);
      await client.close();
      stored.resolve((await server.records("out")).length);
    });
  assert.equal(await stored.promise, 1);
});

test("the test server reports lost records, after it has closed the other clients and itself", async () => {
  const server = await startTestServer();
  await server.client().topic("missing").producer().send(RECORD);
  const other = server.client();
  await assert.rejects(server.close(), LOST);
  await assert.rejects(other.offsets(), { code: "CLOSED" });
  await assert.rejects(fetch(server.httpUrl));
});
