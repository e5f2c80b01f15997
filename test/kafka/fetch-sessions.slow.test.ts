/** Changes that must reach idle partitions without a commit to them. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { Allocation } from "../../src/protocols/kafka/memory-pool.ts";
import { METADATA } from "../../src/protocols/kafka/messages/index.ts";
import { processKafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { until } from "../support/until.ts";
import {
  duringWait,
  leaveFreeMemory,
  pluck,
  produce,
  RawConsumer,
  WAITING,
} from "./raw-consumer.ts";

const REVOKED = "p, root, *, produce\np, root, *, administer\np, reader, public, consume\n";
const GRANTED = `${REVOKED}p, reader, busy, consume\np, reader, idle, consume\n`;

test("a permission is revoked between requests and during a wait, and restored", async (t) => {
  const { as, policyFiles } = await startGuarded(t, GRANTED);
  const root = await as("root");
  for (const name of ["public", "busy", "idle"]) {
    assert.equal(
      (await root.control("CreateTopic", { name, partitions: 1, settings: {} })).status,
      0,
    );
  }
  const connect = async (usesSession: boolean): Promise<RawConsumer> => {
    const consumer = new RawConsumer((await as("reader")).kafka, usesSession);
    await consumer.fetch({ "public/0": 0, "busy/0": 0, "idle/0": 0 });
    return consumer;
  };
  const { kafka: probe } = await as("reader");
  const setPolicy = async (policy: string): Promise<void> => {
    writeFileSync(policyFiles[0] ?? "", policy);
    await until(async () => {
      const { topics } = await probe.ask(METADATA, 9, { topics: [{ name: "idle" }] });
      return (topics[0]?.errorCode === 0) === (policy === GRANTED);
    });
  };
  const between = [await connect(true), await connect(false)];
  const incremental = await connect(true);
  const full = await connect(false);
  const assertDenied = async (consumer: RawConsumer): Promise<void> => {
    const response = await consumer.fetch({}, WAITING);
    assert.deepEqual(pluck(response, "errorCode"), {
      ...(consumer.sessionId === 0 && { "public/0": 0 }),
      "busy/0": KAFKA_ERROR.topicDenied,
      "idle/0": KAFKA_ERROR.topicDenied,
    });
    assert.deepEqual(pluck(response, "nextOffset"), {});
  };
  const revoke = async (): Promise<void> => {
    await setPolicy(REVOKED);
    for (const consumer of between) await assertDenied(consumer);
    await produce(root.kafka, "busy/0");
  };
  await duringWait(
    t,
    () => assertDenied(incremental),
    () => duringWait(t, () => assertDenied(full), revoke),
  );

  const all = [...between, incremental, full];
  for (const consumer of all) await assertDenied(consumer);
  await setPolicy(GRANTED);
  for (const consumer of all) {
    const response = await consumer.fetch();
    assert.deepEqual(pluck(response, "nextOffset"), { "busy/0": 1 });
    assert.equal(response["idle/0"]?.errorCode, 0);
  }
  await produce(root.kafka, "idle/0");
  for (const consumer of all) {
    assert.deepEqual(pluck(await consumer.fetch({ "busy/0": 1 }), "nextOffset"), { "idle/0": 1 });
  }
});

test("idle partitions report a lost leadership, and a new leader epoch", async (t) => {
  await using server = await startWithLongFetches({ replicas: 3, topics: ["a"] });
  const { kafkaAddress = "", rpcAddress } = server.agent;
  const { servers } = await server.client().servers();
  const operator = new ClusterClient(server.address);
  t.after(() => operator.close());
  const connect = async (usesSession: boolean): Promise<RawConsumer> =>
    new RawConsumer(await KafkaClient.open(kafkaAddress), usesSession);
  const moveLeader = async (isBack: boolean): Promise<void> => {
    const to = servers.find((each) => (each.rpcAddress === rpcAddress) === isBack)?.id ?? "";
    await operator.ask("TransferLeadership", { to });
    await until(async () => {
      using fresh = await connect(false);
      return ((await fresh.fetch({ "a/0": 0 }))["a/0"]?.errorCode === 0) === isBack;
    });
  };
  using client = await KafkaClient.open(kafkaAddress);
  const { topics } = await client.ask(METADATA, 9, { topics: [{ name: "a" }] });
  const currentLeaderEpoch = topics[0]?.partitions[0]?.leaderEpoch ?? assert.fail();
  using incremental = await connect(true);
  using full = await connect(false);
  using absent = await connect(true);
  const assertCodes = async (errorCode: number): Promise<void> => {
    for (const consumer of [incremental, full]) {
      assert.deepEqual(pluck(await consumer.fetch({ "a/0": 0 }), "errorCode"), {
        "a/0": errorCode,
      });
    }
  };
  assert.deepEqual(pluck(await absent.fetch({ "a/0": 0 }, { currentLeaderEpoch }), "errorCode"), {
    "a/0": 0,
  });
  await assertCodes(KAFKA_ERROR.none);
  await moveLeader(false);
  await assertCodes(KAFKA_ERROR.notLeader);
  await moveLeader(true);
  await assertCodes(KAFKA_ERROR.none);
  assert.deepEqual(pluck(await absent.fetch(), "errorCode"), {
    "a/0": KAFKA_ERROR.fencedLeaderEpoch,
  });
});

test("idle and waiting sessions are evicted when requests wait for memory", async (t) => {
  await using server = await startWithLongFetches({ topics: ["a"] });
  using idle = new RawConsumer(await KafkaClient.open(server.kafka));
  using waiting = new RawConsumer(await KafkaClient.open(server.kafka));
  for (const consumer of [idle, waiting]) await consumer.fetch({ "a/0": 0 });
  const { reads, meter, sessions } = processKafkaMemory();
  const granted = new Allocation();
  const queued = new Allocation();
  t.after(() => [queued, granted].forEach((allocation) => reads.release(allocation)));
  await duringWait(
    t,
    () => waiting.fetch({}, WAITING),
    async () => {
      using _pressure = leaveFreeMemory(1 / 8);
      assert.ok(reads.tryTake(granted, meter.bytesMax));
      void reads.wait(queued, meter.bytesMax);
      await until(() => sessions.total === 0, "sessions remain", WAITING.maxWaitMs / 2);
    },
  );
  for (const consumer of [idle, waiting]) {
    assert.equal((await consumer.send()).errorCode, KAFKA_ERROR.unknownFetchSession);
  }
});
