/** The client with all partitions of a topic, against a real server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BATCH_CODEC, batchCodec, partitionOfKey } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import type { Client, ReadRecord, WholeTopic } from "../../src/clients/node/index.ts";
import * as limits from "../../src/clients/node/limits.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";

describe("the client with a server", () => {
  let server: TestServer;
  let client: Client;
  before(async () => {
    server = await startTestServer();
    client = server.client();
  });
  after(() => server.close());

  /** Another client creates it, so that this one has to ask for its partitions. */
  async function whole(name: string, partitions: number): Promise<WholeTopic> {
    await using other = server.client();
    await other.createTopic(name, { partitions });
    return client.topic(name, { partition: "all" });
  }

  async function all<T>(records: AsyncIterable<T>): Promise<T[]> {
    const read: T[] = [];
    for await (const record of records) read.push(record);
    return read;
  }

  const placeOf = (key: string, count: number): number => partitionOfKey(Buffer.from(key), count);
  const texts = (records: ReadRecord[]): string[] => records.map((each) => each.text()).sort();
  const KEYS = ["", "a", "b", "c", "d", "e", "ü", "customer-7"];

  test("produce, a producer and produceAll put a key into the same partition, in order", async () => {
    const topic = await whole("keys", 5);
    for (const key of KEYS) {
      assert.equal((await topic.produce({ key, value: "1" })).partition, placeOf(key, 5));
    }
    await using producer = topic.producer();
    // These are accepted before the producer knows the partitions.
    const early = KEYS.map((key) => producer.trySend({ key, value: "2", headers: { h: key } }));
    await producer.flush();
    const acks = Promise.all(early.map(async (sent) => sent?.ack));
    assert.notEqual(await Promise.race([acks, nextTurn("pending")]), "pending");
    for (const key of KEYS) await producer.send({ key, value: "3" }, { topic: "keys" });
    await producer.flush();
    const records = KEYS.map((key) => ({ key, value: "4" }));
    const [result] = await client.produceAll([{ topic: "keys", partition: "all", records }]);
    assert.deepEqual(
      result?.partitions?.map(({ partition }) => partition),
      [...new Set(KEYS.map((key) => placeOf(key, 5)))],
    );
    const read = await all(topic.records());
    for (const [at, key] of KEYS.entries()) {
      const own = read.filter((each) => Buffer.from(each.key ?? "?").toString() === key);
      assert.deepEqual(
        own.map((each) => [each.topic, each.partition, each.text()]),
        ["1", "2", "3", "4"].map((value) => ["keys", placeOf(key, 5), value]),
      );
      const { partition, offset } = (await early[at]?.ack) ?? {};
      assert.deepEqual([partition, offset], [own[1]?.partition, own[1]?.offset]);
      assert.equal(own[1]?.headers[0]?.key, "h");
    }
  });

  test("records without a key change their partition with each batch", async () => {
    const topic = await whole("keyless", 3);
    await using producer = topic.producer();
    for (let batch = 0; batch < 3; batch++) {
      for (let at = 0; at < 4; at++) await producer.send({ value: "x" });
      await producer.flush();
      await topic.produce({ value: "y" });
    }
    assert.deepEqual(
      (await topic.offsets()).map(({ partition, next }) => [partition, next]),
      [0, 1, 2].map((partition) => [partition, 5]),
    );
  });

  test("a stream continues at its position, at the end, and at a time", async () => {
    const topic = await whole("positions", 3);
    await Promise.all(KEYS.map((key) => topic.produce({ key, value: key })));
    const first = topic.records({ limit: 3 });
    const begun = await all(first);
    assert.equal(begun.length, 3);
    assert.deepEqual(
      texts([...begun, ...(await all(topic.records({ from: first.position })))]),
      KEYS.toSorted(),
    );
    const atEnd = topic.records({ from: "end" });
    assert.deepEqual(await all(atEnd), []);
    assert.deepEqual(
      atEnd.position,
      (await topic.offsets()).map(({ next }) => next),
    );
    assert.equal((await all(topic.records({ from: new Date(0) }))).length, KEYS.length);
    assert.equal((await all(topic.records({ from: [0] }))).length, KEYS.length);
    assert.deepEqual(await all(topic.records({ limit: 0, follow: true })), []);
    await assert.rejects(all(topic.records({ from: [0, 99] })), /partition 1: /);
    await assert.rejects(all(topic.records({ from: [0, 0, 0, 0] })), { code: "UNKNOWN_LOG" });
    await assert.rejects(all(topic.records({ from: 0 as never })), { code: "INVALID_ARGUMENT" });
  });

  for (const count of [2, limits.topicStreamsMax, limits.topicStreamsMax + 1]) {
    test(`a follower of ${count} partitions gets added ones, and ends with its topic`, async () => {
      const name = `followed-${count}`;
      const topic = await whole(name, count);
      const records = topic.records({ follow: true });
      const arrives = async (partition: number): Promise<void> => {
        await client.topic(name, { partition }).produce({ value: "x" });
        assert.equal((await records.next()).value?.partition, partition);
      };
      await arrives(count - 1);
      await arrives(0);
      await client.changeTopic(name, { partitions: count + 1 });
      await arrives(count);
      await arrives(0);
      assert.equal(records.position.length, count + 1);
      await client.deleteTopic(name);
      await client.createTopic(name, { partitions: count + 1 });
      await assert.rejects(records.next(), { code: "UNKNOWN_LOG" });
    });
  }

  test("close and signals end a follower that waits", async () => {
    const topic = await whole("quiet", 2);
    await topic.produce({ value: "x" });
    const stop = new AbortController();
    const closed = topic.records({ follow: true });
    const aborted = topic.records({ follow: true, signal: stop.signal });
    await Promise.all([closed.next(), aborted.next()]);
    const ended = closed.next();
    const failed = assert.rejects(aborted.next(), { code: "CANCELLED" });
    await topic.offsets();
    stop.abort();
    await closed.close();
    assert.equal((await ended).done, true);
    await failed;
  });

  test("produce notices a topic that was created again with other partitions", async () => {
    const topic = await whole("again", 8);
    await topic.produce({ value: "x" });
    await using other = server.client();
    const key = KEYS.find((each) => placeOf(each, 8) >= 2 && placeOf(each, 7) >= 2) as string;
    await other.deleteTopic("again");
    await other.createTopic("again", { partitions: 2 });
    assert.equal((await topic.produce({ key, value: "x" })).partition, placeOf(key, 2));
    await other.deleteTopic("again");
    await other.createTopic("again", { partitions: 7 });
    await topic.produce({ value: "shows the new epoch" });
    assert.equal((await topic.produce({ key, value: "x" })).partition, placeOf(key, 7));
  });

  test("a producer asks for the partitions again after 30 s", async (t) => {
    const topic = await whole("growing", 1);
    const intervals = t.mock.method(globalThis, "setInterval");
    await using producer = topic.producer();
    await producer.identify();
    await using other = server.client();
    await other.changeTopic("growing", { partitions: 9 });
    const refresh = intervals.mock.calls.find(
      ({ arguments: [, ms] }) => ms === limits.partitionCountMs,
    );
    assert.ok(refresh);
    refresh.arguments[0]();
    const key = KEYS.find((each) => placeOf(each, 9) > 0) as string;
    let partition = 0;
    for (let at = 0; at < 1_000 && partition === 0; at++) {
      ({ partition } = await (await producer.send({ key, value: "x" })).ack);
    }
    assert.equal(partition, placeOf(key, 9));
  });

  test("a missing topic is an error, or is created; default has one partition", async () => {
    const missing = client.topic("missing", { partition: "all" });
    await assert.rejects(missing.produce({ value: "x" }), {
      code: "UNKNOWN_LOG",
      notAppended: true,
    });
    await assert.rejects(all(missing.records()), { code: "UNKNOWN_LOG" });
    const failing = missing.producer();
    const sent = await failing.send({ value: "x" });
    await assert.rejects(failing.close(), { code: "UNKNOWN_LOG", notAppended: true });
    await assert.rejects(sent.ack, { code: "UNKNOWN_LOG" });
    for (const name of ["made", "default"]) {
      const topic = client.topic(name, { partition: "all", create: true });
      await using producer = topic.typed<number>().producer();
      assert.equal((await (await producer.send(1, { key: "a" })).ack).partition, 0);
      assert.equal((await topic.typed<number>().produce(2, { key: "b" })).offset, 1);
      const values = topic.typed<number>().values({ onInvalid: () => assert.fail() });
      assert.deepEqual(
        (await all(values)).map((each) => [each.topic, each.value]),
        [
          [name, 1],
          [name, 2],
        ],
      );
      assert.deepEqual(values.position, [2]);
    }
    const other = client.topic("made-by-produce", { partition: "all", create: true });
    assert.equal((await other.produce({ key: "a", value: "x" })).partition, 0);
  });

  test("with create, keys follow the partitions of a topic that is created at the same time", async () => {
    const late = client.topic("late", { partition: "all", create: true });
    await using producer = late.producer();
    await producer.identify();
    await using other = server.client();
    await other.createTopic("late", { partitions: 5, ifMissing: true });
    for (const key of KEYS) await producer.send({ key, value: key });
    await producer.flush();

    const racing = client.topic("racing", { partition: "all", create: true });
    const produced = KEYS.map((key) => racing.produce({ key, value: key }));
    await Promise.all([
      other.createTopic("racing", { partitions: 5, ifMissing: true }),
      ...produced,
    ]);

    for (const topic of [late, racing]) {
      const { length } = await topic.offsets();
      const read = await all(topic.records());
      assert.equal(read.length, KEYS.length);
      for (const each of read) assert.equal(each.partition, placeOf(each.text(), length));
    }
  });

  test("calls that wait for the creation of their topic keep their order", async () => {
    const topic = client.topic("in-order", { partition: "all", create: true });
    const produced = [];
    for (let at = 0; at < 30; at++) {
      produced.push(topic.produce({ key: "k", value: "x" }));
      await nextTurn();
    }
    const offsets = (await Promise.all(produced)).map(({ offset }) => offset);
    assert.deepEqual(offsets, [...offsets.keys()]);
  });

  test("an expected offset is rejected for a whole topic", async () => {
    const topic = client.topic("unused", { partition: "all", create: true });
    const refused = { code: "INVALID_ARGUMENT", notAppended: true };
    await assert.rejects(topic.produce({ value: "x" }, { expectedOffset: 0 } as object), refused);
    await using producer = topic.producer();
    assert.throws(() => producer.expectOffset(0), refused);
    const append = {
      topic: "unused",
      partition: "all",
      records: [{ value: "x" }],
      expectedOffset: 0,
    } as const;
    await assert.rejects(client.produceAll([append]), refused);
  });

  test("topic and partition are enumerable only in records of a whole topic", async () => {
    const topic = await whole("long", 2);
    const one = client.topic("long", { partition: 1 });
    await using producer = one.producer();
    for (let at = 0; at <= 10_000; at++) producer.trySend({ value: "1" });
    await producer.flush();
    const ofOne = await all(one.records());
    const ofAll = await all(topic.records());
    for (const record of [ofOne[0], ofOne[10_000], await one.read(0), await one.typed().read(0)]) {
      assert.deepEqual([record?.topic, record?.partition], ["long", 1]);
      assert.doesNotMatch(JSON.stringify(record), /topic|partition/);
    }
    for (const record of [ofAll[0], ofAll[10_000]]) {
      assert.match(JSON.stringify(record), /"topic":"long","partition":1/);
      assert.equal(record?.json(), 1);
    }
  });

  test("topics are created, changed, described and deleted", async () => {
    const settings = { "max.message.bytes": "5000" };
    const options = { partitions: 2, retention: { ms: 60_000, bytes: 1e6 }, settings };
    assert.deepEqual(await client.createTopic("managed", options), { created: true });
    await assert.rejects(client.createTopic("managed"), { code: "TOPIC_EXISTS" });
    assert.deepEqual(await client.createTopic("managed", { ifMissing: true }), { created: false });
    await client.changeTopic("managed", { partitions: 3, retention: { ms: Infinity } });
    const described = await client.describeTopic("managed");
    assert.equal(described.partitions.length, 3);
    assert.deepEqual(described.settings, {
      ...settings,
      "retention.ms": "-1",
      "retention.bytes": "1000000",
    });
    await assert.rejects(client.describeTopic("manage"), { code: "UNKNOWN_LOG" });
    await client.deleteTopic("managed");
    await assert.rejects(client.deleteTopic("managed"), { code: "UNKNOWN_LOG" });
    for (const wrong of [
      { retentionMs: 5 },
      { retention: 5 },
      { retention: { days: 5 } },
      { retention: { ms: 0.5 } },
      { retention: { ms: 1 }, settings: { "retention.ms": "2" } },
      { partitions: 0 },
    ]) {
      await assert.rejects(client.createTopic("wrong", wrong as object), {
        code: "INVALID_ARGUMENT",
      });
    }
    await using cluster = new ClusterClient(server.address);
    await cluster.ask("CreateTopic", { name: "plain", partitions: 2 });
    assert.equal((await client.describeTopic("plain")).partitions.length, 2);
  });

  for (const compression of ["gzip", "lz4"] as const) {
    test(`a producer compresses with ${compression}, and keeps the order`, async () => {
      const topic = await whole(compression, 2);
      await using producer = topic.producer({ compression, batchBytesMax: 4_000 });
      const values = Array.from(
        { length: 300 },
        (_, at) => `${at} ${"x".repeat(at % 7 === 0 ? 3_000 : 90)}`,
      );
      for (const value of values) await producer.send({ key: "a", value });
      await producer.flush();
      assert.deepEqual(
        (await all(topic.records())).map((each) => each.text()),
        values,
      );
      const batches = await all(
        client.topic(compression, { partition: placeOf("a", 2) }).batches(),
      );
      assert.deepEqual([...new Set(batches.flat().map(batchCodec))], [BATCH_CODEC[compression]]);
    });
  }

  test("codecs that cannot be used are rejected before anything is sent", async () => {
    assert.throws(
      () => client.producer({ compression: "zstd" as never }),
      /"none", "gzip" or "lz4"/,
    );
    await using producer = client.producer({ compression: "lz4" });
    await assert.rejects(producer.send({ value: "x" }), { code: "UNSUPPORTED_COMPRESSION" });
    await producer.send({ value: "x" }, { topic: "accepts-lz4", create: true });
  });
});
