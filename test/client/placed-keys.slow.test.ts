/** Keys reach their partition from the first append after the number of partitions has changed. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { TestContext } from "node:test";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { type Client, ProglogError } from "../../src/clients/node/index.ts";
import { PartitionCounts } from "../../src/clients/node/topics/partition-counts.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { assertPlaced, keyed, placeOf } from "./placed-keys.ts";

/** The next stream of a producer loses its answers. It calls `then` for each, and ends after `count` of them. */
function loseAnswers(t: TestContext, count: number, then: (lost: number) => Promise<void>): void {
  // oxlint-disable-next-line typescript/unbound-method
  const { duplex } = Connection.prototype;
  const mocked = t.mock.method(Connection.prototype, "duplex");
  mocked.mock.mockImplementationOnce(function (this: Connection, method) {
    const opened = duplex.call(this, method);
    const { call } = opened;
    const emit = call.emit.bind(call) as (event: string, ...rest: unknown[]) => boolean;
    let lostCount = 0;
    call.emit = (event: string, ...rest: unknown[]): boolean => {
      if (event !== "data") return emit(event, ...rest);
      const lost = ++lostCount;
      void then(lost).then(() => lost === count && emit("end"));
      return true;
    };
    return opened;
  });
}

describe("keys after a change of the partitions", () => {
  let server: TestServer;
  let admin: Client;
  let topicsCount = 0;
  before(async () => {
    server = await startTestServer();
    admin = server.client();
  });
  after(() => server.close());

  async function created(partitions: number): Promise<string> {
    const name = `topic-${topicsCount++}`;
    await admin.createTopic(name, { partitions });
    return name;
  }

  async function recreate(name: string, partitions: number): Promise<void> {
    await admin.deleteTopic(name);
    await admin.createTopic(name, { partitions });
  }

  test("produce() and produceAll() use the partitions of a topic that was created again", async () => {
    const name = await created(2);
    await using client = server.client();
    const topic = client.topic(name, { partition: "all" });
    const records = keyed(20, "after");
    await topic.produce({ value: "before" });
    await recreate(name, 7);
    await Promise.all(records.map((record) => topic.produce(record)));
    await assertPlaced(admin, name, 7, records);
    await recreate(name, 3);
    await client.produceAll([{ topic: name, partition: "all", records }]);
    await assertPlaced(admin, name, 3, records);
  });

  test("one producer places the keys of several topics, also after their partitions have changed", async () => {
    const grown = await created(2);
    const kept = await created(3);
    const late = await created(4);
    await using client = server.client();
    await using producer = client.producer({ batchBytesMax: 300 });
    for (const topic of [grown, kept]) {
      await producer.send({ value: "before" }, { topic, partition: 1 });
      await producer.send({ value: "before" }, { topic, partition: "all" });
    }
    await producer.flush();
    await admin.changeTopic(grown, { partitions: 5 });
    const records = keyed(100, "after");
    const chosen = await producer.send({ value: "chosen" }, { topic: grown, partition: 1 });
    for (const [at, record] of records.entries()) {
      for (const topic of at < 20 ? [kept, grown] : [kept, grown, late]) {
        void producer.send(record, { topic, partition: "all" });
      }
    }
    await producer.close();
    await assertPlaced(admin, grown, 5, records);
    await assertPlaced(admin, kept, 3, records);
    await assertPlaced(admin, late, 4, records.slice(20));
    const { offset } = await chosen.ack;
    assert.equal((await admin.topic(grown, { partition: 1 }).read(offset)).text(), "chosen");
  });

  test("send() creates a missing whole topic on request, and otherwise fails after the earlier records", async () => {
    await using client = server.client({ partition: "all" });
    const producer = client.producer();
    assert.ok(producer.trySend({ value: "x" }, { topic: "made", create: true }));
    await producer.send({ value: "x" }, { topic: "default" });
    await producer.flush();
    const earlier = await producer.send({ value: "x" }, { topic: "made", partition: "all" });
    await producer.send({ value: "x" }, { topic: "missing" });
    await assert.rejects(producer.close(), { code: "UNKNOWN_LOG", notAppended: true });
    const { partition, offset } = await earlier.ack;
    assert.deepEqual([partition, offset], [0, 1]);
  });

  test("send() asks again for the partitions after a temporary failure", async (t) => {
    const topic = await created(3);
    const { mock } = t.mock.method(PartitionCounts.prototype, "forAppend");
    mock.mockImplementationOnce(() => Promise.reject(new ProglogError("UNAVAILABLE", "no leader")));
    const records = keyed(10, "after");
    await using producer = admin.producer();
    for (const record of records) await producer.send(record, { topic, partition: "all" });
    await producer.flush();
    await assertPlaced(admin, topic, 3, records);
  });

  test('with partition: "all" of connect(), every call that names only the topic places by key', async () => {
    const topic = await created(3);
    await using client = server.client({ partition: "all" });
    const log = connectOverHttp(server.httpUrl, { partition: "all" });
    await using producer = client.producer();
    const records = keyed(6, "after");
    for (const record of records) {
      const partition = placeOf(record.key, 3);
      assert.equal((await client.topic(topic).produce(record)).partition, partition);
      assert.equal((await log.topic(topic).produce(record)).partition, partition);
      await client.produceAll([{ topic, records: [record] }]);
      await producer.send(record, { topic });
      await producer.flush();
      assert.equal((await client.topic(topic, { partition }).read(0)).partition, partition);
      assert.equal((await log.topic(topic, { partition }).read(0)).partition, partition);
    }
    await assertPlaced(
      admin,
      topic,
      3,
      records.flatMap((each) => [each, each, each, each]),
    );
  });

  test("the browser client places by the present number", async () => {
    const name = await created(2);
    const topic = connectOverHttp(server.httpUrl).topic(name, { partition: "all" });
    await topic.produce({ key: "a", value: "before" });
    await recreate(name, 7);
    const records = keyed(5, "after");
    for (const record of records) await topic.produce(record);
    await assertPlaced(admin, name, 7, records);
  });

  test("calls that begin while others are refused do not overtake them", async () => {
    const name = await created(2);
    await using client = server.client();
    const topic = client.topic(name, { partition: "all" });
    await topic.produce({ value: "before" });
    await admin.changeTopic(name, { partitions: 5 });
    const records = keyed(200, "after").map(({ value }) => ({ key: "same", value }));
    const calls: Promise<unknown>[] = [];
    for (const record of records) {
      calls.push(topic.produce(record));
      await new Promise(setImmediate);
    }
    await Promise.all(calls);
    await assertPlaced(admin, name, 5, records);
  });

  test("a producer keeps chosen partitions and other topics, and its acknowledgements follow", async () => {
    const name = await created(3);
    const other = await created(1);
    await using client = server.client();
    await using producer = client.topic(name, { partition: "all" }).producer();
    await producer.identify();
    await admin.changeTopic(name, { partitions: 8 });
    const records = keyed(30, "after");
    const sent = records.map((record) => ({
      byKey: producer.trySend(record),
      chosen: producer.trySend({ key: record.key, value: "chosen" }, { topic: name, partition: 1 }),
      elsewhere: producer.trySend(record, { topic: other, partition: 0 }),
    }));
    await producer.flush();
    await assertPlaced(admin, name, 8, records);
    await assertPlaced(admin, other, 1, records);
    for (const [at, { key }] of records.entries()) {
      assert.equal((await sent[at]?.byKey?.ack)?.partition, placeOf(key, 8));
      assert.equal((await sent[at]?.chosen?.ack)?.partition, 1);
      assert.equal((await sent[at]?.elsewhere?.ack)?.offset, at);
    }
  });

  test("a batch whose answer was lost before partitions were added is not appended again", async (t) => {
    const name = await created(2);
    await using client = server.client();
    await using producer = client.topic(name, { partition: "all" }).producer();
    loseAnswers(t, 1, () => admin.changeTopic(name, { partitions: 9 }));
    const key = keyed(20, "").find((each) => placeOf(each.key, 9) > 1)?.key as string;
    const ack = await (await producer.send({ key, value: "once" })).ack;
    assert.deepEqual([ack.partition, ack.duplicate], [placeOf(key, 2), true]);
    const next = await (await producer.send({ key, value: "next" })).ack;
    assert.deepEqual([next.partition, next.offset], [placeOf(key, 9), 0]);
  });

  test("a producer fails if placing its records again could append one twice", async (t) => {
    const name = await created(7);
    await using client = server.client();
    const producer = client.topic(name, { partition: "all" }).producer();
    const key = keyed(20, "").find((each) => placeOf(each.key, 7) > 2)?.key as string;
    const second = { key, value: "after" };
    loseAnswers(t, 2, async (lost) => {
      if (lost > 1) return;
      await recreate(name, 3);
      // A new producer asks for the number, and the client passes it to the others.
      await using other = client.topic(name, { partition: "all" }).producer();
      await other.identify();
      await producer.send(second);
    });
    await producer.send({ key, value: "before" });
    await assert.rejects(producer.flush(), { code: "UNKNOWN_LOG", notAppended: false });
    await producer.close();
    await assertPlaced(admin, name, 3, [second]);
  });

  test("with create, a producer continues in the topic that it creates again", async () => {
    const name = await created(6);
    await using client = server.client();
    await using producer = client.topic(name, { partition: "all", create: true }).producer();
    await producer.identify();
    await admin.deleteTopic(name);
    const records = keyed(20, "after").filter(({ key }) => placeOf(key, 6) > 0);
    for (const record of records) await producer.send(record);
    await producer.flush();
    await assertPlaced(admin, name, 1, records);
  });
});
