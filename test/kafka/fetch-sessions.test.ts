/** Incremental fetch sessions (KIP-227), and the partitions that a connection keeps without one. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { TestContext } from "node:test";
import type { Client } from "../../src/clients/node/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { ReplicaPartition } from "../../src/cluster/replica/replica-partition.ts";
import { KafkaCall } from "../../src/protocols/kafka/call.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { PartitionRead } from "../../src/protocols/kafka/fetch/partition-read.ts";
import * as limits from "../../src/protocols/kafka/limits.ts";
import { DELETE_RECORDS, FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { processKafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { until, untilTurn } from "../support/until.ts";
import {
  BY_ID,
  duringWait,
  leaveFreeMemory,
  pluck,
  produce,
  RawConsumer,
  startOf,
  topicIdOf,
  WAITING,
} from "./raw-consumer.ts";
import type { Offsets } from "./raw-consumer.ts";
import { RawProducer } from "./raw-producer.ts";
import { deletion } from "./reference/ask-records.ts";
import { batchOf } from "./reference/prepared.ts";

const NOT_FOUND = { errorCode: KAFKA_ERROR.unknownFetchSession, sessionId: 0, partitions: {} };
const BATCH_BYTES = batchOf(1).length;

describe("fetch sessions", () => {
  const { sessions, meter } = processKafkaMemory();
  let server: TestServer;
  let admin: Client;
  let client: KafkaClient;

  before(async () => {
    server = await startWithLongFetches();
    admin = server.client();
    client = await KafkaClient.open(server.kafka);
  });
  after(async () => {
    client[Symbol.dispose]();
    await server.close();
  });

  const connect = async (usesSession = true): Promise<RawConsumer> =>
    new RawConsumer(await KafkaClient.open(server.kafka), usesSession);

  /** Creates a topic, and a consumer for which all its partitions are idle. */
  const consumerOf = async (
    topic: string,
    partitions: number,
    usesSession = true,
  ): Promise<RawConsumer> => {
    await admin.createTopic(topic, { partitions });
    const consumer = await connect(usesSession);
    const start = startOf(topic, partitions);
    assert.deepEqual(pluck(await consumer.fetch(start), "highWatermark"), start);
    assert.equal(consumer.sessionId !== 0, usesSession);
    return consumer;
  };

  test("a response has only changed partitions, and repeats records until the offset advances", async () => {
    using consumer = await consumerOf("changes", 3);
    assert.deepEqual(await consumer.fetch({ "changes/0": 0 }), {});
    await produce(client, "changes/1");
    const changed = await consumer.fetch();
    assert.deepEqual(Object.keys(changed), ["changes/1"]);
    assert.deepEqual(pluck(changed, "nextOffset"), { "changes/1": 1 });
    assert.deepEqual(await consumer.fetch(), changed);
    assert.deepEqual(await consumer.fetch({ "changes/1": 1 }), {});
    assert.deepEqual(await consumer.fetch({ "changes/1": 0 }), changed);
  });

  test("a wrong id, epoch or kind of topic name is rejected, and changes nothing", async () => {
    using consumer = await consumerOf("epochs", 1);
    const { sessionId, version } = consumer;
    await consumer.fetch();
    for (const sessionEpoch of [1, 3, -2]) {
      const { errorCode } = await consumer.send({ "epochs/9": 0 }, { sessionEpoch });
      assert.equal(errorCode, KAFKA_ERROR.invalidFetchSessionEpoch);
    }
    assert.deepEqual(await consumer.send({}, { sessionId: sessionId - 1 }), NOT_FOUND);
    consumer.version = BY_ID;
    assert.equal((await consumer.send()).errorCode, KAFKA_ERROR.fetchSessionTopicId);
    consumer.version = version;
    assert.deepEqual(await consumer.fetch(), {});
    assert.equal((await consumer.send({ "epochs/0": 0 }, { sessionEpoch: -1 })).sessionId, 0);
    assert.deepEqual(await consumer.send(), NOT_FOUND);
    assert.deepEqual(await consumer.send({}, { sessionId: 0, sessionEpoch: 1 }), NOT_FOUND);
  });

  test("a forgotten partition is left out until it is added again", async () => {
    using consumer = await consumerOf("forget", 2);
    await consumer.fetch({}, { forget: ["forget/0"] });
    await produce(client, "forget/0");
    assert.deepEqual(await consumer.fetch(), {});
    assert.deepEqual(pluck(await consumer.fetch({ "forget/0": 1 }), "highWatermark"), {
      "forget/0": 1,
    });
    await consumer.fetch({}, { ...WAITING, forget: ["forget/0", "forget/1"] });
    assert.equal(consumer.sessionId, 0);
  });

  test("another client can neither use nor close a session", async () => {
    using owner = await consumerOf("private", 1);
    using other = await connect();
    const { sessionId } = owner;
    assert.deepEqual(await other.send({}, { sessionId, sessionEpoch: 1 }), NOT_FOUND);
    for (const sessionEpoch of [-1, 0]) await other.send({}, { sessionId, sessionEpoch });
    assert.deepEqual(await owner.fetch(), {});
  });

  for (const topic of ["trimmed", "default"]) {
    test(`an idle partition of "${topic}" reports a new log start, and repeats an error`, async () => {
      const key = `${topic}/0`;
      if (topic !== "default") await admin.createTopic(topic);
      await produce(client, key);
      using consumer = await connect();
      await consumer.fetch({ [key]: 1 });
      await client.ask(DELETE_RECORDS, 2, deletion(topic, 1));
      assert.deepEqual(pluck(await consumer.fetch(), "logStartOffset"), { [key]: 1 });
      assert.deepEqual(await consumer.fetch(), {});
      const failed = await consumer.fetch({ [key]: 0 });
      assert.deepEqual(pluck(failed, "errorCode"), { [key]: KAFKA_ERROR.offsetOutOfRange });
      assert.deepEqual(await consumer.fetch(), failed);
      assert.deepEqual(pluck(await consumer.fetch({ [key]: 1 }), "highWatermark"), { [key]: 1 });
    });
  }

  for (const usesSession of [true, false]) {
    const mode = usesSession ? "incremental" : "full";

    test(`${mode}: commits to idle partitions add up to minBytes`, async (t) => {
      const topic = `wait-${mode}`;
      using consumer = await consumerOf(topic, 3, usesSession);
      const fetch = () => consumer.fetch({}, { ...WAITING, minBytes: 3 * BATCH_BYTES });
      const response = await duringWait(t, fetch, async () => {
        for (const partition of [2, 0, 2]) await produce(client, `${topic}/${partition}`);
      });
      assert.deepEqual(pluck(response, "nextOffset"), { [`${topic}/0`]: 1, [`${topic}/2`]: 2 });
    });

    test(`${mode}: read_committed wakes when a transaction ends`, async (t) => {
      const topic = `transactions-${mode}`;
      const key = `${topic}/0`;
      using consumer = await consumerOf(topic, 1, usesSession);
      const producer = await RawProducer.start(client, topic, topic);
      for (const [result, offset] of [
        ["abort", 0],
        ["commit", 2],
      ] as const) {
        await producer.send("payload");
        const open = (await consumer.fetch({ [key]: offset }, { isolationLevel: 1 }))[key];
        assert.deepEqual(
          [open?.highWatermark, open?.lastStableOffset, open?.records.length],
          [offset + 1, offset, 0],
        );
        const fetch = () => consumer.fetch({}, { ...WAITING, isolationLevel: 1 });
        const ended = (await duringWait(t, fetch, () => producer.end(result)))[key];
        assert.equal(ended?.nextOffset, offset + 2);
        assert.equal(ended.records.includes("payload"), result === "commit");
      }
    });

    test(`${mode}: a name follows a recreated topic, and an id does not`, async (t) => {
      const topic = `recreated-${mode}`;
      const key = `${topic}/0`;
      using byName = await consumerOf(topic, 1, usesSession);
      using byId = await connect(usesSession);
      byId.version = BY_ID;
      const oldKey = `${await topicIdOf(client, topic)}/0`;
      await byId.fetch({ [oldKey]: 0 });
      const deleted = await duringWait(
        t,
        () => byName.fetch({}, WAITING),
        () => admin.deleteTopic(topic),
      );
      assert.deepEqual(pluck(deleted, "errorCode"), { [key]: KAFKA_ERROR.unknownTopicOrPartition });
      await admin.createTopic(topic);
      const recreated = await duringWait(
        t,
        () => byName.fetch({}, WAITING),
        () => produce(client, key),
      );
      assert.deepEqual(pluck(recreated, "nextOffset"), { [key]: 1 });
      assert.deepEqual(pluck(await byId.fetch(), "errorCode"), {
        [oldKey]: KAFKA_ERROR.unknownTopicId,
      });
      const newKey = `${await topicIdOf(client, topic)}/0`;
      const replaced = await byId.fetch({ [newKey]: 0 }, { forget: [oldKey] });
      assert.deepEqual(replaced, { [newKey]: recreated[key] });
    });

    test(`${mode}: under a backlog, each partition is served once in each round`, async () => {
      const topic = `backlog-${mode}`;
      const keys = Object.keys(startOf(topic, 3));
      using consumer = await consumerOf(topic, keys.length, usesSession);
      const rounds = [{ maxBytes: 1 }, { maxBytes: BATCH_BYTES }, { partitionMaxBytes: 1 }];
      for (const key of [...keys, ...keys, ...keys, ...keys]) await produce(client, key);
      const offsets = { ...startOf(topic, keys.length) };
      for (const [round, limit] of rounds.entries()) {
        for (const _ of keys) {
          Object.assign(offsets, pluck(await consumer.fetch(offsets, limit), "nextOffset"));
        }
        assert.deepEqual(
          Object.values(offsets),
          keys.map(() => round + 1),
        );
      }
    });

    test(`${mode}: idle partitions are not resolved, subscribed to or examined`, async (t) => {
      const callsWith = async (partitions: number): Promise<number[]> => {
        const topic = `idle-${mode}-${partitions}`;
        using consumer = await consumerOf(topic, partitions, usesSession);
        const spies = [
          t.mock.method(KafkaCall.prototype, "partition"),
          t.mock.method(ReplicaPartition.prototype, "onCommit"),
          t.mock.getter(ReplicaPartition.prototype, "highWatermark"),
        ];
        let offsets: Offsets = {};
        for (const partition of [0, 1, 0]) {
          const fetch = () => consumer.fetch(offsets, WAITING);
          offsets = pluck(
            await duringWait(t, fetch, () => produce(client, `${topic}/${partition}`)),
            "nextOffset",
          );
        }
        const counts = spies.map(({ mock }) => mock.callCount());
        t.mock.reset();
        return counts;
      };
      const few = await callsWith(2);
      assert.ok(few.some((count) => count > 0));
      assert.deepEqual(await callsWith(200), few);
    });

    test(`${mode}: a closed connection releases its memory and subscriptions, even during a wait`, async (t) => {
      const subscriptions = trackSubscriptions(t);
      await until(() => sessions.total === 0);
      const { free } = meter;
      using idle = await consumerOf(`closed-${mode}`, 10, usesSession);
      using waiting = await consumerOf(`waiting-${mode}`, 10, usesSession);
      assert.equal(subscriptions.size, 20);
      assert.ok(
        Math.min(sessions.total, free - meter.free) >= 20 * limits.kafkaSessionPartitionBytes,
      );
      await idle.fetch({}, { forget: [`closed-${mode}/0`] });
      assert.equal(subscriptions.size, 19);
      idle[Symbol.dispose]();
      const fetch = () => assert.rejects(waiting.fetch({}, WAITING));
      await duringWait(t, fetch, () => waiting[Symbol.dispose]());
      await until(() => sessions.total === 0 && meter.free >= free);
      assert.equal(subscriptions.size, 0);
    });
  }

  test("a partition that is listed twice leaves no subscription behind", async (t) => {
    await admin.createTopic("twice");
    const subscriptions = trackSubscriptions(t);
    const partitions = [{ partition: 0 }, { partition: 0 }];
    const { responses } = await client.ask(FETCH, 12, { topics: [{ topic: "twice", partitions }] });
    assert.equal(responses[0]?.partitions.length, 2);
    assert.equal(subscriptions.size, 0);
  });

  test("a large response to a small request is built in several turns of the event loop", async (t) => {
    const count = 2.5 * limits.kafkaElementsPerTurn;
    using consumer = await connect();
    await consumer.fetch(startOf("unknown", count));
    const { mock } = t.mock.method(PartitionRead.prototype, "finish");
    const response = consumer.fetch();
    await untilTurn(() => mock.callCount() > 0);
    assert.ok(mock.callCount() < count);
    assert.equal(Object.keys(await response).length, count);
  });

  const shortages = {
    "the quota is used up": (): Disposable => {
      sessions.add("others", sessions.max);
      return { [Symbol.dispose]: () => sessions.add("others", -sessions.max) };
    },
    "less than half of the memory is free": (): Disposable => leaveFreeMemory(3 / 8),
  };
  for (const [at, [title, causeShortage]] of Object.entries(shortages).entries()) {
    test(`while ${title}, a session that grows falls back to full fetches`, async (t) => {
      const subscriptions = trackSubscriptions(t);
      const key = `short-${at}/0`;
      using consumer = await consumerOf(`short-${at}`, 1);
      {
        using _shortage = causeShortage();
        assert.deepEqual(await consumer.fetch(), {});
        assert.deepEqual(await consumer.send({ "default/0": 0 }), NOT_FOUND);
        consumer.sessionId = 0;
        const response = await duringWait(
          t,
          () => consumer.fetch({}, WAITING),
          () => produce(client, key),
        );
        assert.deepEqual(pluck(response, "nextOffset"), { [key]: 1 });
        assert.deepEqual([consumer.sessionId, subscriptions.size], [0, 0]);
      }
      await consumer.fetch();
      assert.notEqual(consumer.sessionId, 0);
    });
  }

  test("low memory evicts a session after its response", async () => {
    using consumer = await consumerOf("evicted", 1);
    using _pressure = leaveFreeMemory(1 / 8);
    await consumer.fetch();
    assert.deepEqual(await consumer.send(), NOT_FOUND);
  });
});

/** The commit listeners that are added from now on, until they unsubscribe. */
function trackSubscriptions(t: TestContext): ReadonlySet<unknown> {
  const listeners = new Set<unknown>();
  const onCommit = Reflect.get(ReplicaPartition.prototype, "onCommit");
  t.mock.method(
    ReplicaPartition.prototype,
    "onCommit",
    function (this: ReplicaPartition, listener: () => void) {
      const unsubscribe = onCommit.call(this, listener);
      listeners.add(listener);
      return () => {
        listeners.delete(listener);
        unsubscribe();
      };
    },
  );
  return listeners;
}
