/** Calls that specify no partition, in every interface. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { partitionOfKey } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { makeFolder } from "../support/program.ts";
import { runCli, startServer } from "../support/server.ts";

const KEYS = ["", "a", "b", "c", "d", "e", "f", "customer-7"];
const RECORDS = KEYS.map((key) => ({ key, value: key }));
const SEVERAL = { code: "INVALID_ARGUMENT", message: /"orders" has 3 partitions.*partition/ };

const placeOf = (key: string): number => partitionOfKey(Buffer.from(key), 3);
/** A key that is not in partition 0. */
const MOVED = KEYS.find((key) => placeOf(key) > 0) as string;

async function all<T>(records: AsyncIterable<T>): Promise<T[]> {
  const read: T[] = [];
  for await (const record of records) read.push(record);
  return read;
}

/** `other` changes the topics, so that the two clients under test do not know about it. */
async function start(t: TestContext, partitions: number) {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  const other = connect(rpcAddress);
  const node = connect(rpcAddress);
  t.after(() => Promise.all([other.close(), node.close()]));
  await other.createTopic("orders", { partitions });
  const url = `http://${rpcAddress}`;
  const cli = (line: string, input = "") =>
    runCli(line.split(" "), { env: { PROGLOG_ADDRESS: rpcAddress }, input });
  return { other, node, web: browser.connect(url), url, cli, rpcAddress };
}

test("each way to append puts a key into Kafka's partition, in order", async (t) => {
  const { other, web, url, cli, rpcAddress } = await start(t, 3);
  const twice = [...RECORDS, ...RECORDS].map(({ key }, at) => ({ key, value: String(at) }));
  type Way = (client: typeof other, name: string) => Promise<unknown>;
  const ways: Record<string, Way> = {
    produce: (client, name) => Promise.all(twice.map((each) => client.topic(name).produce(each))),
    produceAll: (client, topic) => client.produceAll([{ topic, records: twice }]),
    deduplicated: async (client, name) => {
      for (const each of twice) await client.topic(name).produce(each, { jobId: each.value });
    },
    producer: async (client, name) => {
      await using producer = client.topic(name).producer({ batchBytesMax: 100 });
      // Until the producer has its identity, it buffers only one batch.
      await producer.identify();
      for (const each of twice) assert.ok(producer.trySend(each));
    },
    send: async (client, topic) => {
      await using producer = client.producer({ idempotent: false });
      for (const each of twice) await producer.send(each, { topic });
    },
    own: async (_, topic) => {
      await using client = connect(rpcAddress, { topic });
      for (const each of twice) await client.produce(each);
    },
    web: async (_, name) => {
      for (const each of twice) await web.topic(name).produce(each);
    },
    webAll: (_, name) => web.topic(name).produceAll(twice),
    http: (_, name) =>
      fetch(`${url}/v1/records?topic=${name}`, {
        method: "POST",
        body: JSON.stringify({ records: twice }),
      }),
    cli: (_, name) =>
      cli(`produce ${name} -K :`, twice.map(({ key, value }) => `${key}:${value}`).join("\n")),
  };
  for (const [name, append] of Object.entries(ways)) {
    await other.createTopic(name, { partitions: 3 });
    await using client = connect(rpcAddress);
    await append(client, name);
    for (const partition of [0, 1, 2]) {
      const read = await all(other.topic(name, { partition }).records());
      const expected = twice.filter(({ key }) => placeOf(key) === partition);
      assert.deepEqual(
        read.map((each) => each.text()),
        expected.map(({ value }) => value),
        name,
      );
    }
  }
});

test("results name the partition only if there are several", async (t) => {
  const { other, node, web } = await start(t, 1);
  const record = { key: MOVED, value: "x" };
  await using producer = node.topic("orders").producer();
  const partitionsOfResults = async (): Promise<unknown[]> => [
    (await node.topic("orders").produce(record)).partition,
    (await web.topic("orders").produce(record)).partition,
    (await (await producer.send(record)).ack).partition,
    (await node.produceAll([{ topic: "orders", records: [record] }]))[0]?.partitions?.[0]
      ?.partition,
  ];
  assert.deepEqual(await partitionsOfResults(), Array(4).fill(undefined));
  await other.changeTopic("orders", { partitions: 3 });
  assert.deepEqual(await partitionsOfResults(), Array(4).fill(placeOf(MOVED)));
});

test("a record that is placed again has the bytes that it had during the call", async (t) => {
  const { node } = await start(t, 3);
  const value = Buffer.from("before");
  const appended = node.topic("orders").produce({ key: MOVED, value, headers: { via: "web" } });
  value.fill("x");
  const { partition, offset } = await appended;
  const record = await node.topic("orders", { partition }).read(offset);
  assert.deepEqual([record.text(), record.headerText("via")], ["before", "web"]);
});

test("one produceAll learns the partitions of many topics", async (t) => {
  const { other, node } = await start(t, 3);
  const names = ["a", "b", "c", "d", "e", "f"];
  for (const name of names) await other.createTopic(name, { partitions: 3 });
  const records = [{ key: MOVED, value: "x" }];
  const results = await node.produceAll(names.map((topic) => ({ topic, records })));
  const partitions = [{ partition: placeOf(MOVED), offset: 0 }];
  assert.deepEqual(results, Array(6).fill({ offset: 0, partitions }));
});

test("a topic with one partition needs no lookup", async (t) => {
  const { node } = await start(t, 1);
  const calls = t.mock.method(Connection.prototype, "unary");
  await node.topic("orders").produce({ key: "a", value: "x" });
  await using producer = node.topic("orders").producer();
  await (
    await producer.send({ value: "x" })
  ).ack;
  await node.topic("orders").read(0);
  const names = calls.mock.calls.map(({ arguments: [name] }) => name);
  assert.deepEqual(
    names.filter((name) => /GetOffsets|ListTopics/.test(name)),
    [],
  );
});

test("a tombstone deletes a key that Kafka's partitioner has placed", async (t) => {
  const { other, node, cli } = await start(t, 3);
  await other.produceAll([{ topic: "orders", partition: "all", records: RECORDS }]);
  await node.topic("orders").typed().delete(MOVED);
  assert.equal((await cli("produce orders --delete customer-7")).code, 0);
  await using table = await node.topic("orders").table();
  assert.deepEqual([table.size, table.has(MOVED), table.has("customer-7")], [6, false, false]);
});

test("each way to read covers all partitions", async (t) => {
  const { other, node, web, url, cli } = await start(t, 3);
  await other.produceAll([{ topic: "orders", partition: "all", records: RECORDS }]);
  const expected = KEYS.map((key) => `${placeOf(key)} ${key}`).sort();
  for (const topic of [node.topic("orders"), web.topic("orders")]) {
    const pages = await all<{ records: readonly { partition: number; text(): string }[] }>(
      topic.search(),
    );
    for (const read of [
      await all<{ partition: number; text(): string }>(topic.records()),
      pages.flatMap(({ records }) => records),
    ]) {
      assert.deepEqual(read.map((each) => `${each.partition} ${each.text()}`).sort(), expected);
    }
    assert.equal((await all<unknown>(topic.records({ limit: 5 }))).length, 5);
  }
  const http = await (await fetch(`${url}/v1/records?topic=orders`)).text();
  for (const text of [http, (await cli("consume orders --json")).stdout]) {
    const read = text
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as { partition: number; value: string });
    assert.deepEqual(read.map(({ partition, value }) => `${partition} ${value}`).sort(), expected);
  }
});

test("a call with a single offset is rejected, and changes nothing", async (t) => {
  const { other, node, web, url, cli, rpcAddress } = await start(t, 3);
  await other.produceAll([{ topic: "orders", partition: "all", records: RECORDS }]);
  const before = await other.topic("orders", { partition: "all" }).offsets();
  const expectedOffset = before[0]?.next;
  const record = { value: "x" };
  for (const topic of [node.topic("orders"), web.topic("orders")]) {
    await assert.rejects(topic.read(0), SEVERAL);
    await assert.rejects(topic.offsets(), SEVERAL);
    await assert.rejects(topic.records({ from: 0 }).next(), SEVERAL);
    await assert.rejects(topic.records({ from: 0, follow: true }).next(), SEVERAL);
    await assert.rejects(topic.records({ minOffset: 0 }).next(), SEVERAL);
    await assert.rejects(topic.search({ from: 0 }).next(), SEVERAL);
    await assert.rejects(topic.produce(record, { expectedOffset }), SEVERAL);
    await assert.rejects(topic.cancelJob("workers", { offset: 0 }), /several partitions/);
  }
  await assert.rejects(node.topic("orders").batches().next(), SEVERAL);
  await assert.rejects(
    node.produceAll([{ topic: "orders", records: [record], expectedOffset }]),
    SEVERAL,
  );
  const producer = node.topic("orders").producer();
  producer.expectOffset(expectedOffset as number);
  await producer.send(record);
  await assert.rejects(producer.close(), SEVERAL);
  await using cluster = new ClusterClient(rpcAddress);
  await assert.rejects(cluster.ask("EraseRecords", { log: "orders", from: 0 }), SEVERAL);
  await assert.rejects(cluster.ask("DeleteBefore", { log: "orders", offset: 1 }), SEVERAL);
  for (const path of [
    "offsets?",
    "records?offset=0&",
    "records?from=0&",
    "records?min_offset=0&",
  ]) {
    const response = await fetch(`${url}/v1/${path}topic=orders`);
    assert.equal(response.status, 400, path);
    assert.match(await response.text(), /partition=0/);
  }
  const search = await fetch(`${url}/v1/search?topic=orders`, {
    method: "POST",
    body: '{"from":0}',
  });
  assert.equal(search.status, 400);
  for (const line of ["consume --from 0", "cluster erase 0", "cluster delete-before 1"]) {
    const { code, stderr } = await cli(`${line} --topic orders`);
    assert.notEqual(code, 0, line);
    assert.match(stderr, /has 3 partitions.*--partition 0/);
  }
  assert.deepEqual(await other.topic("orders", { partition: "all" }).offsets(), before);
  assert.notEqual((await other.topic("orders", { partition: 0 }).read(0)).value, null);
});

test("a read that follows a topic notices new partitions", async (t) => {
  const { other, node, web, url } = await start(t, 1);
  await other.topic("orders").produce({ value: "first" });
  const topics = [node.topic("orders"), web.topic("orders")];
  const whole = topics.map((topic) => topic.records({ follow: true }));
  const single = topics.map((topic) => topic.records({ follow: true, from: 0 }));
  t.after(() => Promise.all([...whole, ...single].map((stream) => stream.close())));
  for (const stream of [...whole, ...single]) {
    assert.equal((await stream.next()).value?.text(), "first");
  }
  const path = `${url}/v1/records?topic=orders&follow=true`;
  const lines = await fetch(path);
  const accept = "text/event-stream";
  const events = await fetch(path, { headers: { accept } });

  await other.changeTopic("orders", { partitions: 3 });
  for (const stream of single) await assert.rejects(stream.next(), SEVERAL);
  assert.match(await lines.text(), /"first".*\n.*has 3 partitions/);
  assert.match(await events.text(), /^id: 0\ndata: .*\n\n$/);
  await other.topic("orders", { partition: 2 }).produce({ value: "second" });
  for (const stream of whole) {
    const { value } = await stream.next();
    assert.deepEqual([value?.partition, value?.text()], [2, "second"]);
  }
  const resumed = await fetch(`${path}&limit=2`, { headers: { accept, "last-event-id": "0" } });
  assert.match(await resumed.text(), /^id: 1\.0\.1\ndata: .*"second"/);
});

test("in a topic with priorities, an append is normal, and its result identifies the job", async (t) => {
  const { other, node, web } = await start(t, 1);
  await other.createTopic("jobs", { priorities: true });
  await other.topic("jobs").produce({ value: "urgent" }, { priority: "high" });
  await other.createGroup("workers", { topic: "jobs" });
  for (const topic of [node.topic("jobs"), web.topic("jobs")]) {
    const job = await topic.produce({ key: MOVED, value: "normal" });
    const { state, partition } = await topic.jobState("workers", job, { record: true });
    assert.deepEqual([state, partition], ["waiting", 0]);
  }
  assert.equal((await all(node.topic("jobs").records())).length, 3);
});

test("an embedded log appends by key, reads all partitions, and rejects a single offset", async (t) => {
  const folder = makeFolder(t);
  {
    await using log = await openLog(folder, { fsync: false });
    await log.createTopic("orders", { partitions: 3 });
    const { partitions } = await log.topic("orders").append(RECORDS);
    assert.deepEqual(
      partitions?.map(({ partition }) => partition),
      [...new Set(KEYS.map(placeOf))],
    );
  }
  await using log = await openLog(folder, { fsync: false });
  const orders = log.topic("orders");
  const read: string[] = [];
  for await (const record of orders.records()) {
    read.push(`${record.partition} ${record.text()}`);
    await log.topic("orders", { partition: 2 }).append([{ value: "too late" }]);
  }
  assert.deepEqual(read.sort(), KEYS.map((key) => `${placeOf(key)} ${key}`).sort());
  assert.throws(() => orders.nextOffset, SEVERAL);
  const calls = [
    () => orders.read(0),
    () => orders.erase(0),
    () => orders.truncateFront(1),
    () => orders.records({ from: 0 }).next(),
  ];
  for (const call of calls) await assert.rejects(call, SEVERAL);
});
