import assert from "node:assert/strict";
import { after, test } from "node:test";
import kafkajs from "kafkajs";
import { ProglogError } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import { startServer, succeeds } from "../support/server.ts";

const DAY_MS = 86_400_000;

const cluster = await startCluster({ after: (hook) => after(hook as () => unknown) }, 2, {
  settings: { fsync: "relaxed" },
});
const leader = await cluster.untilLed();
const { rpcAddress } = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
const node = connect(rpcAddress);
after(() => node.close());

test("a typed topic decodes a pending record, and returns an invalid one as such", async () => {
  const topic = node.topic("typed", { create: true, partition: "all" });
  await topic.produce({ value: "{" }, { id: "bad", delayMs: DAY_MS });
  for (const typed of [topic.typed(), node.topic("typed").typed()]) {
    const { at } = await typed.produce({ n: 1 }, { id: "a", delayMs: DAY_MS });
    const found = await typed.pending("a");
    assert.deepEqual(found?.isValid && [found.value, found.at], [{ n: 1 }, at]);
    assert.equal((await typed.pending("bad"))?.isValid, false);
    assert.equal(await typed.reschedule("a", { delayMs: DAY_MS }), true);
    assert.deepEqual([await typed.tryCancel("a"), await typed.pending("a")], [true, undefined]);
  }
});

async function valuesOf(topic: string): Promise<string[]> {
  const values: string[] = [];
  for await (const record of node
    .topic(topic, { partition: "all" })
    .records({ consistency: "linearizable" })) {
    values.push(record.value === null ? "" : record.text());
  }
  return values;
}

for (const [kind, client] of [
  ["node", node],
  ["browser", browser.connect(`http://${rpcAddress}`)],
] as const) {
  test(`${kind}: a follower passes on delays, replacements, schedules and dedupeId`, async () => {
    const topic = client.topic(kind, { create: true });
    const { id } = await topic.produce({ value: "cancelled" }, { delayMs: DAY_MS });
    await topic.cancel(id);
    await topic.produce({ value: "replaced" }, { id: "a", at: new Date(Date.now() + DAY_MS) });
    const cron = { id: "leap", cron: "0 0 29 2 *", timeZone: "Asia/Tokyo" };
    const { at } = await topic.produce({ key: "k", value: "€".repeat(100) }, cron);
    assert.match(at.toJSON(), /02-28T15:00/);
    const first = await topic.produce({ value: "once" }, { dedupeId: "d" });
    assert.deepEqual(await topic.produce({ value: "twice" }, { dedupeId: "d" }), {
      ...first,
      duplicate: true,
    });
    const soon = await topic.produce({ value: "soon" }, { id: "a", delayMs: 30 });
    await until(async () => (await valuesOf(kind)).join() === "once,soon");
    assert.ok((await topic.read(1)).timestampMs >= soon.at.getTime());
    const shown = {
      ...cron,
      atMs: at.getTime(),
      key: "k",
      value: "€".repeat(85),
      sizeBytes: 301,
      problem: "",
    };
    assert.deepEqual(await client.delayed(kind), {
      count: 1,
      approximate: false,
      records: [shown],
    });
  });

  test(`${kind}: a pending record is found whole, moved, released and cancelled by its id`, async () => {
    const name = `${kind}-by-id`;
    for (const topic of [
      client.topic(name, { create: true, partition: "all" }),
      client.topic(name, { create: true }),
    ]) {
      const id = "a&b=€ +";
      assert.deepEqual([await topic.pending(id), await topic.tryCancel(id)], [undefined, false]);
      const value = new Uint8Array(900_000).fill(255);
      const headers = { bom: "\uFEFFa", none: null, empty: "" };
      const { at } = await topic.produce({ key: "k", value, headers }, { id, delayMs: DAY_MS });
      const found = (await topic.pending(id)) ?? assert.fail();
      assert.deepEqual([found.id, found.at, found.keyText(), found.cron], [id, at, "k", undefined]);
      assert.ok(Buffer.from(value).equals(found.value ?? Buffer.alloc(0)));
      assert.deepEqual(
        found.headers.map((each) => each.value?.length),
        [4, undefined, 0],
      );
      const later = new Date(at.getTime() + DAY_MS);
      assert.equal(await topic.reschedule(id, { at: later }), true);
      assert.deepEqual((await topic.pending(id))?.at, later);
      assert.deepEqual([await topic.tryCancel(id), await topic.tryCancel(id)], [true, false]);
      await topic.produce({ value: "now" }, { id, delayMs: DAY_MS });
      assert.equal(await topic.reschedule(id, { delayMs: 0 }), true);
      assert.equal((await valuesOf(name)).at(-1), "now");
      assert.equal(await topic.reschedule(id, { delayMs: 0 }), false);
      for (const bad of [{}, { delay: 5 }, { delayMs: 1, at: later }, { at: 1e14 }]) {
        await assert.rejects(topic.reschedule(id, bad as never), { code: "INVALID_ARGUMENT" });
      }
    }
    await assert.rejects(client.topic("absent").tryCancel("a"), { code: "UNKNOWN_LOG" });
  });

  test(`${kind}: all pending records are listed, and the schedules by themselves`, async () => {
    const name = `${kind}-lists`;
    const schedule = { id: "leap", cron: "0 0 29 2 *", overlap: "skip" } as const;
    await client.topic(name, { create: true }).produce({ value: "report" }, schedule);
    const ids = Array.from({ length: 600 }, (_, at) => `${at}`);
    const at = Date.now() + DAY_MS;
    await Promise.all(ids.map((id) => node.topic(name).produce({ value: id }, { id, at })));
    const listed: string[] = [];
    for await (const { id } of client.pendingRecords(name)) if (id !== "leap") listed.push(id);
    assert.deepEqual(listed, ids);
    const schedules: object[] = [];
    for await (const { id, cron, overlap } of client.schedules(name)) {
      schedules.push({ id, cron, overlap });
    }
    assert.deepEqual(schedules, [schedule]);
    const { count, scheduleCount, records } = await client.pendingPage(name, { limit: 2 });
    assert.deepEqual([count, scheduleCount, records.length], [601, 1, 2]);
    await assert.rejects(client.pendingPage(name, { after: "x" }), { code: "INVALID_ARGUMENT" });
  });

  test(`${kind}: a follower passes on the partition and dedupeMs`, async () => {
    const name = `${kind}-named`;
    await node.createTopic(name, { partitions: 3 });
    for (const partition of [1, 2]) {
      const topic = client.topic(name, { partition });
      // Both have the same key, so the key cannot have chosen their partitions.
      await topic.produce({ key: "k", value: `${partition}` }, { delayMs: 1 });
    }
    await until(async () => (await valuesOf(name)).length === 2);
    for (const partition of [1, 2]) {
      assert.equal((await node.topic(name, { partition }).read(0)).text(), `${partition}`);
    }

    const again = () =>
      client.topic(name, { partition: 0 }).produce({ value: "a" }, { dedupeId: "d", dedupeMs: 1 });
    await again();
    await until(async () => !(await again()).duplicate);
  });

  test(`${kind}: a handler delays and cancels`, async () => {
    const name = `${kind}-outputs`;
    const topic = client.topic(name, { create: true, partition: "all" });
    await topic.produce({ value: "cancelled" }, { id: "a", delayMs: DAY_MS });
    await topic.produce({ value: "start" });
    await topic.consumer("g", { follow: false }).run((record) => {
      record.cancel(name, "a");
      record.produce(name, { value: "reminder" }, { id: "b", delayMs: DAY_MS });
    });
    const { records } = await client.delayed(name);
    assert.deepEqual(
      records.map(({ id, key, value }) => [id, key, value]),
      [["b", null, "reminder"]],
    );
  });

  test(`${kind}: bad options are refused by name, and other calls of the same turn succeed`, async () => {
    const topic = client.topic(`${kind}-bad`, { create: true });
    const cases = [
      [{ delayMs: NaN }, /delayMs must/],
      [{ delayMs: "5" }, /delayMs must/],
      [{ at: new Date(NaN) }, /"at" option must/],
      [{ at: Date.now() + 400 * DAY_MS }, /\("at"\) is .* 366 days/],
      [{ at: 1, delayMs: 1 }, /mutually exclusive/],
      [{ cron: "* * * * *" }, /cron requires an id/],
      [{ delayMs: 1, overlap: "skip" }, /overlap .* can only be used with cron/],
      [{ id: "a", cron: "@daily", overlap: "never" }, /overlap must be "skip"/],
      [{ id: "a", cron: "61 * * * *" }, /cron "61/],
      [{ id: "a", cron: "* * * * *", timeZone: "Mars" }, /timeZone "Mars"/],
      [{ id: "a", cron: "* * * * *", timezone: "UTC" }, /timeZone/],
      [{ dedupeId: "" }, /dedupeId must/],
      [{ dedupeId: "a", expectedOffset: 0 }, /expectedOffset/],
    ] as const;
    const refusals = cases.map(([options, message]) =>
      assert.rejects(topic.produce({ value: "x" }, options as never), {
        code: "INVALID_ARGUMENT",
        notAppended: true,
        message,
      }),
    );
    await Promise.all([...refusals, topic.produce({ value: "x" }, { delayMs: DAY_MS })]);
    await assert.rejects(
      client.produce({ value: "x" }, { delayMs: 1 }),
      /"default" does not support delays/,
    );
    await assert.rejects(topic.produce({ value: "x".repeat(1e6) }, { delayMs: 1 }), {
      code: "RECORD_TOO_LARGE",
    });
  });
}

test("after a lost answer, only idempotent changes are sent again", async (t) => {
  const topic = node.topic("lost", { create: true, partition: 0 });
  const { mock } = t.mock.method(
    Connection.prototype,
    "unary",
    async function (this: Connection, ...call: Parameters<Connection["unary"]>) {
      mock.restore();
      await this.unary(...call);
      throw new ProglogError("UNAVAILABLE", "the answer is lost");
    },
  );
  const [{ duplicate }] = await Promise.all([
    topic.produce({ value: "a" }, { delayMs: DAY_MS, dedupeId: "a" }),
    assert.rejects(topic.produce({ value: "b" }, { delayMs: 39_000 }), { notAppended: false }),
  ]);
  assert.deepEqual([duplicate, (await node.delayed("lost")).count], [true, 2]);
});

test("an erasure by key covers pending records, and the copies of released ones", async () => {
  const topic = node.topic("people", { create: true });
  await topic.produce({ key: "gone", value: "secret 1" }, { delayMs: 0 });
  await topic.produce({ key: "gone", value: "secret 2" }, { id: "a", cron: "0 0 29 2 *" });
  await topic.produce({ key: "kept", value: "public" }, { id: "b", delayMs: DAY_MS });
  await until(async () => (await valuesOf("people")).length === 1);
  assert.deepEqual(await node.eraseKey("people", "gone"), {
    records: 3,
    deadLetters: 0,
    removedRecords: 0,
    incomplete: [],
  });
  const { count, records } = await node.delayed("people");
  assert.deepEqual([count, records.map(({ id }) => id)], [1, ["b"]]);
  let stored = "";
  for await (const { name } of node.topics({ prefix: "__proglog_delayed." })) {
    stored += (await valuesOf(name)).join();
    await assert.rejects(
      node.topic(name, { partition: 0 }).produce({ value: "x" }),
      /delayed records/,
    );
  }
  assert.deepEqual(stored.match(/public|secret/g), ["public"]);
});

test("a restored server has the pending records and the windows of dedupeIds", async (t) => {
  const options = { delayMs: DAY_MS, dedupeId: "a" };
  const first = await node.topic("saved", { create: true }).produce({ value: "x" }, options);
  const backup = `${cluster.folder}/backup`;
  const dataDir = `${cluster.folder}/restored`;
  await succeeds(["backup", backup, "--address", leader.rpcAddress]);
  await succeeds(["restore", backup, "--data-dir", dataDir]);
  await using restored = connect((await startServer(t, { dataDir })).rpcAddress);
  assert.deepEqual(await restored.topic("saved").produce({ value: "y" }, options), {
    ...first,
    duplicate: true,
  });
  assert.deepEqual(await restored.delayed("saved"), await node.delayed("saved"));
});

test("a record is released during an open transaction, and outlasts its abort", async (t) => {
  const server = await startServer(t, { kafkaPort: "auto" });
  await using client = connect(server.rpcAddress);
  await client.createTopic("mixed");
  const brokers = [server.kafkaAddress ?? ""];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "open", idempotent: true });
  await producer.connect();
  t.after(() => producer.disconnect());
  const transaction = await producer.transaction();
  await transaction.send({ topic: "mixed", messages: [{ value: "aborted" }] });
  const topic = client.topic("mixed");
  await topic.produce({ value: "released" }, { delayMs: 1, dedupeId: "a" });
  const stored = server.replica.topicTable.named("mixed")?.partitions[0];
  await until(() => stored?.nextOffset === 2);
  assert.equal(stored?.stableOffset, 0);
  await transaction.abort();
  await using records = topic.records({ follow: true });
  assert.equal((await records.next()).value?.text(), "released");
});

test("a line that denies a topic covers its pending records", async (t) => {
  const lines = [
    "root, *, produce, allow",
    "root, *, monitor, allow",
    "app, *, consume, allow",
    "app, *, monitor, allow",
    "app, salaries, consume, deny",
  ];
  const { as } = await startGuarded(t, lines.map((line) => `p, ${line}\n`).join(""), {
    model: DENY_MODEL,
  });
  const root = await as("root");
  const app = await as("app");
  const changes = [{ record: { value: "secret" }, delay_ms: DAY_MS }];
  assert.equal(
    (await root.http("POST /v1/schedule?topic=salaries&create=true", { changes })).status,
    200,
  );
  const [store] =
    /__proglog_delayed\.\d+/.exec((await root.http("GET /v1/topics")).text) ?? assert.fail();
  for (const route of [
    "GET /v1/topics/delayed?topic=salaries",
    `GET /v1/records?topic=${store}&offset=0`,
    `POST /v1/search?topic=${store}`,
  ]) {
    assert.equal((await app.http(route)).status, 403, route);
  }
});
