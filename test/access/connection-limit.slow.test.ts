/** A server at its connection limit, with real clients of every protocol. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect as connectTcp, Socket } from "node:net";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import kafkajs from "kafkajs";
import { silentObserver } from "../../src/base/index.ts";
import type { Observer } from "../../src/base/index.ts";
import * as baseLimits from "../../src/base/limits.ts";
import { connect } from "../../src/clients/node/index.ts";
import { processSlots } from "../../src/cluster/transport/index.ts";
import { API_VERSIONS } from "../../src/protocols/kafka/messages/index.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const CONNECTIONS_MAX = 40;

/** Opens a connection and makes one request. Resolves with whether the server has responded. */
type Open = (clientId: string) => Promise<boolean>;

async function serve(t: TestContext) {
  const counts = { evicted: 0 };
  const count: Observer["count"] = (name, amount = 1) => {
    if (name === "connections_cut_total") counts.evicted += amount;
  };
  const settings = { kafkaPort: "auto", kafkaCreateTopics: true, kafkaGroupDelay: 0 } as const;
  const agent = await startServer(t, settings, { observer: { ...silentObserver, count } });
  const { rpcAddress, kafkaAddress = "" } = agent;
  const port = Number(rpcAddress.split(":")[1]);
  const closers: (() => void)[] = [];
  const closeAll = (): void => closers.splice(0).forEach((close) => close());
  const opens: Readonly<Record<string, Open>> = {
    kafka: async (clientId) => {
      const client = await KafkaClient.open(kafkaAddress).catch(() => undefined);
      if (client === undefined) return false;
      closers.push(() => client[Symbol.dispose]());
      client.clientId = clientId;
      return client.ask(API_VERSIONS, 0, {}).then(Boolean, () => false);
    },
    http2: (clientId) => {
      const session = connectHttp2(`http://${rpcAddress}`).on("error", () => undefined);
      closers.push(() => session.destroy());
      return responds(session.request({ ":path": "/healthz", "proglog-client-id": clientId }));
    },
    http1: (clientId) => {
      const socket = connectTcp(port, "127.0.0.1");
      closers.push(() => socket.destroy());
      socket.write(
        `GET /healthz HTTP/1.1\r\nhost: localhost\r\nproglog-client-id: ${clientId}\r\n\r\n`,
      );
      return responds(socket);
    },
  };
  return { rpcAddress, kafkaAddress, counts, opens, [Symbol.dispose]: closeAll };
}

function responds(stream: NodeJS.EventEmitter): Promise<boolean> {
  return new Promise((resolve) => {
    stream.on("error", () => undefined).on("close", () => resolve(false));
    stream.on("data", () => resolve(true));
  });
}

describe("at the connection limit", () => {
  test("a client is rejected on all ports, and others can still connect", async (t) => {
    using server = await serve(t);
    const opens = Object.values(server.opens);
    for (const open of opens) assert.ok(await open("leaky"));
    processSlots().limitByMemory(5 * CONNECTIONS_MAX);
    let opened = opens.length;
    while (await opens[opened % opens.length]?.("leaky")) opened += 1;
    assert.ok(opened > 4 * CONNECTIONS_MAX && opened < 5 * CONNECTIONS_MAX, `${opened}`);
    for (const open of opens) assert.equal(await open("leaky"), false);
    for (const open of opens) assert.ok(await open("other"));
    assert.equal(server.counts.evicted, 0);
  });

  test("a rejected client with a certificate retries, and does not blame its certificate", async (t) => {
    const made = await credentials();
    const { rpcAddress } = await startServer(t, writeServerFiles(makeFolder(t), made));
    const tls = { ...made.root, ca: made.authority.cert };
    processSlots().limitByMemory(0);
    await using client = connect(rpcAddress, { tls, retry: { attemptsMax: 5 } });
    await assert.rejects(client.produce({ value: "x" }), {
      code: "UNAVAILABLE",
      message: /connection limit/,
    });
    processSlots().limitByMemory(CONNECTIONS_MAX);
    await until(() =>
      client.produce({ value: "x" }).then(
        () => true,
        () => false,
      ),
    );
  });

  test("idle connections of every protocol are closed, and their clients see no error", async (t) => {
    using server = await serve(t);
    const errors: unknown[] = [];
    const open = { count: 0 };
    const kafka = new kafkajs.Kafka({
      brokers: [server.kafkaAddress],
      logLevel: kafkajs.logLevel.WARN,
      logCreator: () => (entry) => void errors.push(entry.log.message),
      socketFactory: ({ host, port, onConnect }) => {
        open.count += 1;
        return new Socket().on("close", () => (open.count -= 1)).connect(port, host, onConnect);
      },
    });
    const resume = new AbortController();
    const resumed = once(resume.signal, "abort");

    // With `ipv4:`, the client does not ask for the server list, which would keep its only connection in use.
    await using client = connect(`ipv4:${server.rpcAddress}`);
    await client.createTopic("jobs");
    await client.topic("jobs").produce({ value: "first" });
    await client.createTopic("orders");
    await client.topic("orders").produce({ value: "first" });

    await using workerClient = connect(server.rpcAddress);
    const worked: string[] = [];
    const worker = workerClient.topic("jobs").consumer("billing", {
      onError: (error) => void errors.push(error),
    });
    const working = worker.run((record) => void worked.push(record.text()));

    // A group member whose handler takes long sends neither fetches nor heartbeats.
    const consumed: string[] = [];
    const consumer = kafka.consumer({
      groupId: "mailer",
      sessionTimeout: 120_000,
      maxWaitTimeInMs: 100,
    });
    let joins = 0;
    consumer.on(consumer.events.GROUP_JOIN, () => (joins += 1));
    await consumer.connect();
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({
      eachMessage: async ({ message }) => {
        consumed.push(String(message.value));
        await resumed;
      },
    });
    const createPartitioner = kafkajs.Partitioners.DefaultPartitioner;
    const producer = kafka.producer({ transactionalId: "shop", createPartitioner });
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: "orders", messages: [{ value: "in a transaction" }] });
    await until(() => consumed.length === 1 && worked.length === 1);
    for (const leak of Object.values(server.opens)) assert.ok(await leak("leaky"));

    // Leave no free slot, so that each newcomer needs that of an idle connection.
    const slots = processSlots();
    const occupied = slots.max - slots.free;
    slots.limitByMemory(occupied);
    let newcomers = 0;
    await until(
      async () => {
        await server.opens["http1"]?.(`newcomer ${newcomers++}`);
        // All but the connection of the worker, whose call is open.
        return server.counts.evicted >= occupied - 1 && open.count === 0;
      },
      () => `${server.counts.evicted} of ${occupied} connections were evicted`,
    );
    slots.limitByMemory(baseLimits.connectionsMax);

    resume.abort();
    await transaction.commit();
    for (const topic of ["orders", "jobs"]) await client.topic(topic).produce({ value: "last" });
    await until(() => consumed.length === 3 && worked.length === 2);
    await Promise.all([worker.close(), working, consumer.disconnect(), producer.disconnect()]);
    assert.deepEqual(consumed, ["first", "in a transaction", "last"]);
    assert.deepEqual(
      { worked, joins, errors },
      { worked: ["first", "last"], joins: 1, errors: [] },
    );
  });
});
