/** `idle`, `advance` and `clear` of a test server under running Kafka consumers. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Admin, Consumer as StreamConsumer } from "@platformatic/kafka";
import { Deferred } from "../../src/base/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { DAY_MS, textsIn } from "../../src/clients/test-server/testing/helpers.ts";
import { PATIENT, SHORT, start, topics } from "./test-application.ts";

const BROKER_RESOURCE = 4;

describe("a test server with Kafka consumers", () => {
  test("idle() waits for a chain with a transaction and a worker, after each clear()", async () => {
    await using app = await start();
    const { server } = app;
    const producer = await app.transactional();
    await app.consume("billing", "orders", async (value) => {
      const transaction = await producer.transaction();
      await transaction.send({ topic: "invoices", messages: [{ value }] });
      await (value === "aborted" ? transaction.abort() : transaction.commit());
    });
    const mailed: string[] = [];
    const audited: string[] = [];
    void server
      .client()
      .topic("invoices")
      .consumer("forward")
      .run((record) => record.produce("mails", { value: record.value }));
    await app.consume("audit", "invoices", (value) => audited.push(value));
    await app.consume("mailer", "mails", (value) => mailed.push(value));
    for (const value of ["a", "aborted", "b"]) {
      await server.clear();
      await server.advance(30 * DAY_MS);
      await app.send("orders", value);
      await server.idle();
      const expected = value === "aborted" ? [] : [value];
      assert.deepEqual(
        [mailed.splice(0), audited.splice(0), await textsIn(server, "invoices")],
        [expected, expected, expected],
      );
    }
  });

  test("a timeout names the slow one of two groups with one client id", async () => {
    await using app = await start();
    const fast = await app.consume("fast", "orders", () => undefined);
    const committed = new Promise((resolve) => fast.on(fast.events.COMMIT_OFFSETS, resolve));
    await app.consume("slow", "orders", () => app.gate.promise);
    await app.send("orders", "a");
    await committed;
    const message =
      /workers: the Kafka group "slow" has a lag of 1 in partition 0 of "orders"[^;]*$/;
    await assert.rejects(app.server.idle(SHORT), { code: "DEADLINE_EXCEEDED", message });
    await assert.rejects(app.server.advance(DAY_MS, SHORT), message);
  });

  test("a stopped consumer does not hide the running handler of another group", async () => {
    await using app = await start();
    const started = new Deferred<void>();
    const probe = await app.consume("probe", "orders", () => undefined);
    await app.consume("slow", "orders", () => (started.resolve(), app.gate.promise));
    const committed = new Promise((resolve) => probe.on(probe.events.COMMIT_OFFSETS, resolve));
    await app.send("orders", "a");
    await Promise.all([started.promise, committed]);
    await new Promise((resolve) => probe.on(probe.events.FETCH, resolve));
    // Unlike disconnect(), this keeps the connection, whose last fetch was at the end.
    await probe.stop();
    await assert.rejects(app.server.idle(SHORT), /"slow" has a lag of 1/);
    app.gate.resolve();
    await app.server.idle(PATIENT);
  });

  test("idle() and advance() reject for a stalled group, even without strict", async () => {
    await using app = await start({ strict: false });
    await app.consume("slow", "orders", () => app.gate.promise);
    await app.send("orders", "a");
    const stalled = { code: "DEADLINE_EXCEEDED", message: /"slow"/ };
    await assert.rejects(app.server.idle(SHORT), stalled);
    await assert.rejects(app.server.advance(DAY_MS, SHORT), stalled);
  });

  test("idle() ends beside a producer that never pauses", async () => {
    await using app = await start({ strict: false });
    const stop = new AbortController();
    const loops = topics.map(async (topic) => {
      while (!stop.signal.aborted) await app.send(topic, "load");
    });
    await app.server.idle({ timeoutMs: Infinity }).finally(() => stop.abort());
    await Promise.all(loops);
  });

  test("idle() sees a seek, and a paused consumer skips only the cleared records", async () => {
    await using app = await start();
    const seen: string[] = [];
    const consumer = await app.consume("billing", "orders", (value) => seen.push(value), {
      maxWaitTimeInMs: 100,
    });
    await app.send("orders", "twice");
    await app.server.idle();
    consumer.seek({ topic: "orders", partition: 0, offset: "0" });
    await app.server.idle();
    assert.deepEqual(seen.splice(0), ["twice", "twice"]);
    consumer.pause([{ topic: "orders" }]);
    await app.server.idle();
    await app.send("orders", "cleared");
    await assert.rejects(app.server.idle(SHORT), /lag of 1.*paused/);
    await app.server.clear();
    await app.send("orders", "next");
    consumer.resume([{ topic: "orders" }]);
    await app.server.idle();
    assert.deepEqual(seen, ["next"]);
  });

  test("clear() ends an endless chain and an open transaction, and keeps the connections", async () => {
    await using app = await start();
    const consumer = await app.consume("echo", "orders", (value) => app.send("orders", value));
    const requests = new Set<string>();
    consumer.on(consumer.events.REQUEST, ({ payload }) => requests.add(payload.apiName));
    const transaction = await (await app.transactional()).transaction();
    await transaction.send({ topic: "invoices", messages: [{ value: "open" }] });
    await app.send("orders", "again");
    await app.server.records("orders", { count: 3 });
    await app.server.clear();
    await app.send("invoices", "next");
    await app.server.idle();
    assert.deepEqual(await textsIn(app.server, "orders"), []);
    assert.deepEqual(await textsIn(app.server, "invoices"), ["next"]);
    assert.ok(!requests.has("JoinGroup") && !requests.has("Metadata"));
  });

  test("idle() and records() do not wait for the records behind an open transaction", async () => {
    await using app = await start();
    const { server } = app;
    const orders = server.client().topic("orders");
    const seen: string[] = [];
    await app.consume("billing", "orders", (value) => seen.push(value));
    await using table = await orders.table();
    await orders.produce({ key: "a", value: "a" });
    const transaction = await (await app.transactional()).transaction();
    await transaction.send({ topic: "orders", messages: [{ key: "b", value: "b" }] });
    await orders.produce({ key: "c", value: "c" });
    const found = async (): Promise<string[]> => {
      await server.idle();
      return [
        seen.join(""),
        [...table.keys()].join(""),
        (await textsIn(server, "orders")).join(""),
      ];
    };
    assert.deepEqual(await found(), ["a", "a", "a"]);
    await transaction.commit();
    assert.deepEqual(await found(), ["abc", "abc", "abc"]);
  });

  test("a rebalance and a disconnect do not wait for an empty fetch", async () => {
    await using app = await start({ topics: [{ name: "orders", partitions: 2 }] });
    // A member that stayed in its fetch would miss the rebalance, and join again with another id.
    const config = { maxWaitTimeInMs: 25_000, rebalanceTimeout: 15_000, heartbeatInterval: 50 };
    const seen: string[] = [];
    const first = await app.consume("billing", "orders", () => seen.push("first"), config);
    await app.consume("billing", "orders", () => seen.push("second"), config);
    for (const partition of [0, 1]) {
      await app.server.client().topic("orders", { partition }).produce({ value: "a" });
    }
    await app.server.idle();
    assert.deepEqual(seen.sort(), ["first", "second"]);
    await first.disconnect();
  });

  for (const groupProtocol of ["classic", "consumer"] as const) {
    test(`a client that prefetches is idle only after its commit (${groupProtocol} protocol)`, async () => {
      await using server = await startTestServer({ strict: true, topics });
      const orders = server.client().topic("orders");
      await orders.produce({ value: "before the group" });
      const consumer = new StreamConsumer({
        clientId: "test",
        groupId: "billing",
        bootstrapBrokers: [server.kafka],
        autocommit: false,
        groupProtocol,
      });
      try {
        const stream = await consumer.consume({ topics: ["orders"] });
        const received = new Deferred<{ commit(): unknown }>();
        stream.on("data", (message) => received.resolve(message));
        await server.idle(PATIENT);
        await orders.produce({ value: "a" });
        const message = await received.promise;
        await assert.rejects(server.idle(SHORT), /"billing" has a lag/);
        await message.commit();
        await server.idle();
      } finally {
        await new Promise((resolve) => consumer.close(true, resolve));
      }
    });
  }

  test("of two prefetching groups with one client id, only the one with records must commit", async () => {
    await using server = await startTestServer({ strict: true, topics });
    await server.client().topic("orders").produce({ value: "a" });
    const options = { clientId: "test", bootstrapBrokers: [server.kafka], autocommit: false };
    const consumers = (["latest", "earliest"] as const).map((mode) => ({
      mode,
      consumer: new StreamConsumer({ ...options, groupId: mode }),
    }));
    const received = new Deferred<{ commit(): unknown }>();
    try {
      for (const { mode, consumer } of consumers) {
        const stream = await consumer.consume({ topics: ["orders"], mode });
        stream.on("data", (message) => received.resolve(message));
      }
      const message = await received.promise;
      await assert.rejects(server.idle(SHORT), /"earliest" has a lag of 1/);
      await message.commit();
      await server.idle();
    } finally {
      for (const { consumer } of consumers) {
        await new Promise((resolve) => consumer.close(true, resolve));
      }
    }
  });

  test("a request of kafkajs does not age when Date jumps", async () => {
    await using app = await start({ fakeDate: true });
    const consumer = await app.consume("billing", "orders", (value) => app.send("mails", value));
    let hasAged = false;
    consumer.on(consumer.events.REQUEST, ({ payload }) => (hasAged ||= payload.duration > DAY_MS));
    consumer.on(consumer.events.REQUEST_TIMEOUT, () => (hasAged = true));
    const { at } = await app.server
      .client()
      .topic("orders")
      .produce({ value: "a" }, { delayMs: 2 * DAY_MS });
    await app.server.advance(3 * DAY_MS);
    const [mail] = await app.server.records("mails");
    assert.deepEqual([hasAged, mail?.timestampMs], [false, at.getTime()]);
  });

  test("clear() waits for a consumer that has only begun to connect", async () => {
    await using app = await start();
    await app.server.idle();
    const seen: string[] = [];
    const started = app.consume("billing", "orders", (value) => seen.push(value));
    await app.server.clear();
    await app.send("orders", "a");
    await started;
    await app.server.idle();
    assert.deepEqual(seen, ["a"]);
  });

  test("idle({ groups }) waits for Kafka groups and workers, even without strict", async () => {
    await using app = await start({ strict: false });
    const { server } = app;
    const groups = ["billing", "mailer"];
    void server
      .client()
      .topic("mails")
      .consumer("mailer")
      .run(() => undefined);
    await server.idle();
    const absent = /"billing" has no consumer.*running groups: "mailer"/;
    await assert.rejects(server.idle({ groups, ...SHORT }), absent);
    const waited = server.idle({ groups, ...PATIENT });
    const consumer = await app.consume("billing", "orders", () => undefined);
    await waited;
    await consumer.disconnect();
    await assert.rejects(server.advance(1, { groups, ...SHORT }), absent);
    await assert.rejects(server.idle({ groups: "billing" as never }), { code: "INVALID_ARGUMENT" });
  });

  test("kafkajs polls only the leader, and skips no record after a failover before its first commit", async () => {
    await using app = await start({ replicas: 3, failOnError: true });
    const seen = new Set<string>();
    const consumer = await app.consume("billing", "orders", (value) => seen.add(value));
    const polled = new Set<unknown>();
    consumer.on(consumer.events.FETCH_START, ({ payload }) => polled.add(JSON.stringify(payload)));
    await app.server.failover();
    await app.server.client().topic("orders").produce({ value: "a" });
    await app.server.idle(PATIENT);
    assert.deepEqual([...seen], ["a"]);
    assert.ok(polled.size < 3, "it has polled the replica that has never led");
    const admin = app.kafka.admin();
    try {
      await admin.fetchTopicOffsets("orders");
      const { brokers } = await admin.describeCluster();
      const resources = brokers.map(({ nodeId }) => ({
        type: BROKER_RESOURCE,
        name: String(nodeId),
      }));
      const configs = await admin.describeConfigs({ resources, includeSynonyms: false });
      assert.equal(configs.resources.length, 3);
    } finally {
      await admin.disconnect();
    }
  });

  test("idle() follows a group through a failover, and reset() keeps the leader epoch", async () => {
    await using app = await start({ replicas: 3 });
    const { server } = app;
    const seen = new Set<string>();
    const consumer = await app.consume("billing", "orders", (value) => seen.add(value), {
      maxWaitTimeInMs: 100,
    });
    await app.send("orders", "a");
    await server.idle();
    await server.clear();
    await server.failover();
    await server.client().topic("orders").produce({ value: "b" });
    await server.idle(PATIENT);
    assert.deepEqual([...seen], ["a", "b"]);
    await consumer.disconnect();

    const epoch = async (): Promise<number> => {
      const admin = new Admin({ clientId: "test", bootstrapBrokers: [server.kafka] });
      const metadata = await admin.metadata({ topics: ["orders"] }).finally(() => admin.close());
      return metadata.topics.get("orders")?.partitions[0]?.leaderEpoch ?? NaN;
    };
    const before = await epoch();
    await server.reset();
    assert.ok((await epoch()) >= before);
  });
});
