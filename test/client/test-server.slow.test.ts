/** `reset` and `failover` of the test server, with each other, with its time, and with all kinds of clients. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createConnection } from "node:net";
import { describe, test } from "node:test";
import { Kafka, logLevel, Partitioners } from "kafkajs";
import { Deferred } from "../../src/base/index.ts";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { DAY_MS, HOUR_MS, QUIET, textsOf } from "../../src/clients/test-server/testing/helpers.ts";
import { makeFolder } from "../support/program.ts";

const topics = ["jobs"];
const API_VERSIONS_V0 = Buffer.from("0000000a0012000000000001ffff", "hex");

function kafkaOf(server: TestServer): Kafka {
  return new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
}

for (const replicas of [1, 3] as const) {
  describe(`with ${replicas} replicas`, () => {
    test("reset gives the state and the time of a new server", async () => {
      await using server = await startTestServer({ topics, replicas });
      await using client = connect(server.address);
      const page = connectPage(server.httpUrl);
      const subjects = `${server.schemaRegistry}/subjects`;
      const { dataDir, rpcAddress } = server.agent;
      for (let round = 0; round < 2; round++) {
        const names = [];
        for await (const { name } of client.topics()) names.push(name);
        assert.deepEqual(names, topics);
        assert.deepEqual(await (await fetch(subjects)).json(), []);
        for (const each of [client, client.topic("jobs"), page, page.topic("jobs")]) {
          assert.deepEqual(await textsOf(each), []);
        }
        const options = { dedupeId: "a", dedupeMs: 7 * DAY_MS, delayMs: 2 * DAY_MS };
        const { duplicate, at } = await client.topic("jobs").produce({ value: "later" }, options);
        assert.ok(!duplicate && at.getTime() < Date.now() + 2.5 * DAY_MS);
        for (const topic of [client, client.topic("jobs")]) {
          assert.equal((await topic.produce({ value: "a" })).offset, 0);
        }
        for (const topic of [page, page.topic("jobs")]) await topic.produce({ value: "b" });
        await client.createTopic("other");
        await fetch(`${subjects}/s/versions`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ schema: '"string"' }),
        });
        await server.advance(DAY_MS);
        await server.reset();
      }
      assert.equal(server.agent.rpcAddress, rpcAddress);
      await server.close();
      assert.ok(!existsSync(dataDir) && !existsSync(server.agent.dataDir));
    });

    test("workers and producers continue after a reset", async () => {
      await using server = await startTestServer({ topics, replicas });
      const client = server.client();
      await client.createTopic("own");
      const seen: string[] = [];
      const page = connectPage(server.httpUrl).topic("jobs");
      await using inPage = page.consumer("page", { from: "end" });
      const running = Promise.all([
        inPage.run((record) => void seen.push(`page ${record.text()}`)),
        client
          .topic("own")
          .consumer("g")
          .run((record) => void seen.push(`own ${record.text()}`), QUIET),
      ]);
      await server.idle();
      const producer = client.topic("jobs").producer();
      for (const value of "12") {
        // In the new log, it has the index that gave the first producer its id.
        await using another = client.topic("jobs").producer();
        for (const each of value === "1" ? [producer, another] : [another, producer]) {
          await (
            await each.send({ value })
          ).ack;
        }
        await client.topic("own", { create: true }).produce({ value });
        await Promise.race([running, server.idle()]);
        assert.deepEqual(seen.splice(0).sort(), [`own ${value}`, `page ${value}`, `page ${value}`]);
        await server.reset();
      }
    });
  });
}

test("a reset aborts a running handler, and drops its result", async () => {
  await using server = await startTestServer({ topics });
  const jobs = server.client().topic("jobs");
  const started = new Deferred<void>();
  const seen: string[] = [];
  const errors: unknown[] = [];
  await jobs.produce({ value: "before" });
  void jobs.consumer("g").run(
    async (record) => {
      seen.push(record.text());
      if (seen.length > 1) return;
      started.resolve();
      await once(record.signal, "abort");
    },
    { concurrency: 1, onError: (error) => void errors.push(error) },
  );
  await started.promise;
  await server.reset();
  await jobs.produce({ value: "after" });
  await server.idle();
  assert.deepEqual([seen, errors], [["before", "after"], []]);
});

test("an idempotent producer of Kafka continues after a reset, beside a new one", async () => {
  await using server = await startTestServer({ topics });
  const options = { idempotent: true, createPartitioner: Partitioners.DefaultPartitioner };
  const old = kafkaOf(server).producer(options);
  const fresh = kafkaOf(server).producer(options);
  const send = (producer: typeof old, value: string): Promise<unknown> =>
    producer.send({ topic: "jobs", messages: [{ value }] });
  try {
    await old.connect();
    await send(old, "before");
    await server.reset();
    await fresh.connect();
    for (const value of "12") await send(fresh, value);
    await send(old, "3");
    assert.deepEqual(await textsOf(server.client().topic("jobs")), ["1", "2", "3"]);
  } finally {
    await Promise.all([old.disconnect(), fresh.disconnect()]);
  }
});

test("advance keeps the sessions of Kafka's consumers, and the leader", async () => {
  await using server = await startTestServer({ topics, replicas: 3 });
  const consumer = kafkaOf(server).consumer({ groupId: "k", maxWaitTimeInMs: 50 });
  const received = new Deferred<void>();
  let joins = 0;
  consumer.on(consumer.events.GROUP_JOIN, () => joins++);
  try {
    await consumer.subscribe({ topics, fromBeginning: true });
    const eachMessage = (): Promise<void> => {
      received.resolve();
      return received.promise;
    };
    await consumer.run({ eachMessage });
    await server
      .client()
      .topic("jobs")
      .produce({ value: "a" }, { delayMs: 20 * DAY_MS });
    await server.advance(30 * DAY_MS);
    await received.promise;
    assert.deepEqual([joins, (await consumer.describeGroup()).members.length], [1, 1]);
  } finally {
    await consumer.disconnect();
  }
});

test("failover changes the leader, and time, workers and reset continue", async () => {
  await using server = await startTestServer({ topics, replicas: 3 });
  const client = server.client();
  const jobs = client.topic("jobs");
  const seen: string[] = [];
  const options = { attempts: 2, backoff: { delayMsMin: HOUR_MS, delayMsMax: HOUR_MS } };
  const handlerOf = (name: string) => (record: { attempt: number }) => {
    seen.push(`${name} ${record.attempt}`);
    assert.equal(record.attempt, 2);
  };
  await using inPage = connectPage(server.httpUrl).topic("jobs").consumer("page", options);
  void inPage.run(handlerOf("page"), QUIET);
  void jobs.consumer("node", options).run(handlerOf("node"), QUIET);
  for (let round = 0; round < 2; round++) {
    await jobs.produce({ value: "a" }, { delayMs: DAY_MS });
    await server.advance(DAY_MS);
    assert.deepEqual(seen.splice(0).sort(), ["node 1", "page 1"]);
    const former = server.agent.rpcAddress;
    await server.failover();
    assert.notEqual(server.agent.rpcAddress, former);
    const { servers } = await client.servers();
    assert.deepEqual(
      servers.map(({ role }) => role),
      ["voter", "voter", "voter"],
    );
    await server.idle();
    assert.deepEqual(seen, []);
    await server.advance(2 * HOUR_MS);
    assert.deepEqual(seen.splice(0).sort(), ["node 2", "page 2"]);
  }
  await server.reset();
  assert.equal((await jobs.produce({ value: "b" })).offset, 0);
  await server.idle();
  assert.deepEqual(seen.sort(), ["node 1", "page 1"]);
});

test("a data directory keeps three replicas, and is never reset", async (t) => {
  const dataDir = makeFolder(t);
  for (const offset of [0, 1]) {
    await using server = await startTestServer({ topics, dataDir, replicas: 3 });
    await assert.rejects(server.reset(), { code: "CONFIGURATION" });
    assert.equal((await server.client().topic("jobs").produce({ value: null })).offset, offset);
  }
});

test("a crashed leader resets open and new connections", async () => {
  await using server = await startTestServer({ replicas: 3 });
  const { hostname, port } = new URL(`tcp://${server.agent.kafkaAddress}`);
  const open = () => createConnection(Number(port), hostname).resume();
  const earlier = open();
  earlier.write(API_VERSIONS_V0);
  await once(earlier, "data");
  const failover = server.failover();
  // franz-go does not retry if a connection ends with FIN before its first response.
  await assert.rejects(once(earlier, "end"), { code: "ECONNRESET" });
  await assert.rejects(once(open(), "end"), { code: "ECONNRESET" });
  await failover;
});

test("failover needs three replicas", async () => {
  await using server = await startTestServer();
  await assert.rejects(server.failover(), { code: "CONFIGURATION" });
  await assert.rejects(startTestServer({ replicas: 2 as 3 }), { code: "INVALID_ARGUMENT" });
});

test("three replicas cannot share one external address for Kafka clients", async () => {
  const settings = {
    kafkaExternalPort: "auto",
    advertiseKafkaExternalAddr: "localhost:1",
  } as const;
  await assert.rejects(
    startTestServer({ replicas: 3, settings }),
    /each replica would need its own address/,
  );
});
