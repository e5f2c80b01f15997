/** Priorities, through the ports of real servers. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import { encodeBatch, partitionCountIn } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { type Client, connect } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { runCli, startServer, succeeds } from "../support/server.ts";

const HIGH = { priority: "high" } as const;
const LOW = { priority: "low" } as const;
const ALL = { partition: "all" } as const;
const KEYED = ["a", "b", "c", "d", "e", "f"].map((key) => ({ key, value: key }));
const JOB = { value: "job" };

async function start(t: TestContext) {
  const agent = await startServer(t, { fsync: "relaxed", kafkaPort: "auto" });
  const client = connect(agent.rpcAddress);
  t.after(() => client.close());
  await client.createTopic("jobs", { priorities: true });
  const url = `http://${agent.rpcAddress}`;
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (text: string, type: unknown) => {
    if (type === "ProglogWarning") warnings.push(text);
  });
  t.mock.method(console, "warn", (text: string) => void warnings.push(text));
  const post = async (path: string, body: object) => {
    const headers = { "content-type": "application/json" };
    const response = await fetch(url + path, {
      method: "POST",
      headers,
      body: JSON.stringify(body),
    });
    return (await response.json()) as Record<string, unknown>;
  };
  return { agent, client, web: browser.connect(url), warnings, post };
}

/** The numbers of normal, high and low records. */
async function countsIn(client: Client, topic = "jobs"): Promise<number[]> {
  return (await client.describeTopic(topic)).partitions.map(({ next }) => next);
}

test("behind a backlog, an urgent job is the next that a worker gets", async (t) => {
  const { client } = await start(t);
  const backlog = Number(process.env["PRIORITY_BACKLOG"] ?? 2_000);
  for (const order of ["key", "partition"] as const) {
    await client.createTopic(order, { priorities: true });
    const jobs = client.topic(order);
    await using producer = jobs.producer();
    for (let at = 0; at < backlog; at++) await producer.send({ value: "low" }, LOW);
    await producer.flush();
    const seen: unknown[] = [];
    const consumer = jobs.consumer("g", { order });
    await consumer.run(
      async (record) => {
        if (seen.push(record.text()) === 20) await jobs.produce({ value: "high" }, HIGH);
        if (record.text() === "high") void consumer.close();
      },
      { concurrency: 1 },
    );
    assert.equal(seen.indexOf("high"), 20);
  }
});

test("a topic keeps its priorities and its partitions", async (t) => {
  const { client } = await start(t);
  await client.createTopic("plain", { partitions: 3 });
  const set = (name: string, value: string) =>
    client.changeTopic(name, { settings: { "priorities.enabled": value } });
  await assert.rejects(set("plain", "true"), /cannot be changed/);
  for (const value of ["", "false"]) await assert.rejects(set("jobs", value), /cannot be changed/);
  await assert.rejects(client.changeTopic("jobs", { partitions: 4 }), /one for each priority/);
  await assert.rejects(
    client.changeTopic("jobs", { settings: { "cleanup.policy": "compact" } }),
    /compacted/,
  );
  await assert.rejects(client.createTopic("x", { priorities: true, compact: true }), /compacted/);
  await assert.rejects(
    client.createTopic("x", { priorities: true, partitions: 1 }),
    /one for each/,
  );
  await client.changeTopic("jobs", { retention: { ms: 60_000 } });
});

test("without a priority, every key is normal, and a read by offset needs a partition", async (t) => {
  const { agent, client, web, warnings } = await start(t);
  await using producer = client.topic("jobs", ALL).producer();
  for (const record of KEYED) {
    for (const topic of [
      client.topic("jobs"),
      client.topic("jobs", ALL),
      web.topic("jobs"),
      web.topic("jobs", ALL),
    ]) {
      await topic.produce(record);
    }
    await client.topic("jobs", ALL).produce(record, { dedupeId: record.key });
    await producer.send(record);
  }
  await producer.flush();
  await client.produceAll([{ topic: "jobs", ...ALL, records: KEYED }]);
  assert.deepEqual(await countsIn(client), [42, 0, 0]);
  // A client that is unaware of priorities spreads keys over all partitions, until this error corrects it.
  const to = { topic: "jobs", partition: 1, partitionCount: 3 };
  await assert.rejects(
    agent.replica.appends.appendBatch(encodeBatch([{ value: null }], { nowMs: 1 }), { to }),
    (error) => partitionCountIn(error, "jobs") === 1,
  );
  assert.equal(warnings.join(), "");
  await assert.rejects(client.topic("jobs").read(0), /has 3 partitions/);
  await assert.rejects(web.topic("jobs").read(0), /has 3 partitions/);
});

test("every way to append takes a priority, and its result names the partition", async (t) => {
  const { client, web, warnings, post } = await start(t);
  const producer = client.topic("jobs").typed().producer();
  const sent = producer.send(1, HIGH);
  await producer.close();
  assert.equal((await (await sent).ack).partition, 1);
  for (const topic of [
    client.topic("jobs"),
    client.topic("jobs", ALL),
    web.topic("jobs"),
    web.topic("jobs", ALL),
  ]) {
    const results = await Promise.all(KEYED.map((record) => topic.produce(record, HIGH)));
    assert.ok(results.every(({ partition }) => partition === 1));
  }
  assert.equal(
    (await client.produceAll([{ topic: "jobs", ...ALL, ...LOW, records: KEYED }]))[0]?.partition,
    2,
  );
  await web.topic("jobs").produceAll(KEYED, LOW);
  await web.topic("jobs", ALL).produceAll(KEYED, LOW);
  assert.deepEqual(
    (await post("/v1/records?topic=jobs&priority=low", { value: "x" }))["partitions"],
    [2],
  );
  await post("/v1/schedule?topic=jobs&priority=low", {
    changes: [{ record: { value: "x" }, dedupe_id: "a" }],
  });
  await assert.rejects(
    client.topic("jobs", { partition: 0 }).produce(JOB, HIGH),
    /remove the partition/,
  );
  assert.deepEqual(await countsIn(client), [0, 25, 20]);
  assert.deepEqual(warnings, []);
});

test("calls keep their order and their bytes while the topic is looked up", async (t) => {
  const { client } = await start(t);
  const value = new Uint8Array(1);
  await Promise.all(
    [1, 2, 3].map((byte) => client.topic("jobs").produce({ value: value.fill(byte) }, HIGH)),
  );
  const bytes = [];
  for await (const record of client.topic("jobs", ALL).records({ from: "start" })) {
    bytes.push(record.value?.[0]);
  }
  assert.deepEqual(bytes, [1, 2, 3]);
});

test("another topic or value is rejected, also after another client has recreated the topic", async (t) => {
  const { client, web, post } = await start(t);
  await assert.rejects(
    client.topic("jobs").produce(JOB, { priority: 1 as never }),
    /"high", "normal" or "low"/,
  );
  await client.topic("jobs").produce(JOB, HIGH);
  assert.deepEqual(await countsIn(client), [0, 1, 0]);
  await web.deleteTopic("jobs");
  await assert.rejects(web.topic("jobs", { create: true }).produce(JOB, HIGH), {
    code: "UNKNOWN_LOG",
  });
  await web.topic("jobs", { create: true }).produce(JOB, { priority: "normal" });
  const lacks = { code: "INVALID_ARGUMENT", message: /has no priorities.*priorities: true/ };
  await assert.rejects(web.topic("jobs").produce(JOB, HIGH), lacks);
  await assert.rejects(client.topic("jobs").produce(JOB, HIGH), lacks);
  await using producer = client.topic("jobs").producer();
  await assert.rejects(producer.send(JOB, HIGH), lacks);
  assert.throws(() => producer.trySend(JOB, HIGH), lacks);
  const bodies = { records: JOB, schedule: { changes: [{ record: JOB, job_id: "a" }] } };
  for (const [route, body] of Object.entries(bodies)) {
    const path = `/v1/${route}?topic=jobs&priority=`;
    assert.match(JSON.stringify(await post(`${path}high`, body)), lacks.message);
    assert.match(JSON.stringify(await post(`${path}1`, body)), /priority must be/);
  }
  assert.deepEqual(await countsIn(client), [1]);
});

test("outputs, delays, schedules and redrives keep their priority", async () => {
  await using server = await startTestServer({
    topics: ["in", { name: "jobs", priorities: true }],
  });
  const client = server.client();
  const jobs = client.topic("jobs");
  const urgent = await jobs.produce({ value: "dead" }, HIGH);
  await jobs
    .consumer("g", { follow: false, onError: () => undefined })
    .run((record) => record.reject("no"));
  assert.equal((await jobs.jobState("g", urgent)).state, "dead");
  await jobs.produce({ value: "cron" }, { cron: "* * * * *", id: "c", ...LOW });
  await client.topic("in").produce(JOB);
  await client
    .topic("in")
    .consumer("g", { follow: false })
    .run((record) => {
      for (const each of KEYED) record.produce("jobs", each);
      record.produce("jobs", { value: "now" }, HIGH);
      record.produce("jobs", { value: "later" }, { delayMs: 30_000, ...HIGH });
    });
  await server.advance(60_000);
  await client.redriveGroup("g", { topic: "jobs" });
  const seen: unknown[] = [];
  await jobs
    .consumer("g", { follow: false })
    .run((record) => void seen.push(record.text()), { concurrency: 1 });
  assert.equal(seen.slice(0, 10).join(" "), "now later dead a b c d e f cron");
});

test("the command line and Kafka clients select priorities, and a mirror keeps them", async (t) => {
  const { agent, post } = await start(t);
  const at = ["--address", agent.rpcAddress];
  await succeeds(["topic", "create", "q", "--priorities", ...at]);
  await succeeds(["produce", "q", "--value", "x", "--priority", "low", ...at]);
  assert.doesNotMatch(
    (await runCli(["produce", "q", "--value", "x", ...at])).stderr,
    /only partition/,
  );
  await post("/v1/topics?topic=web", { priorities: true });
  assert.match(await succeeds(["topic", "describe", "web", ...at]), /1 \(high\)/);
  const kafka = new kafkajs.Kafka({
    brokers: [agent.kafkaAddress ?? ""],
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const producer = kafka.producer();
  await producer.connect();
  await producer
    .send({ topic: "q", messages: [{ partition: 1, value: "x" }] })
    .finally(() => producer.disconnect());
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  await succeeds(["mirror", "q", "--from", agent.rpcAddress, "--to", rpcAddress, "--until-end"]);
  await using copy = connect(rpcAddress);
  await copy.topic("q").produce(JOB, HIGH);
  assert.deepEqual(await countsIn(copy, "q"), [1, 2, 1]);
});

test("later calls do not overtake one whose topic is still being looked up", async (t) => {
  const { agent } = await start(t);
  for (const isWhole of [false, true]) {
    const client = connect(agent.rpcAddress);
    t.after(() => client.close());
    const jobs = isWhole ? client.topic("jobs", ALL) : client.topic("jobs");
    const jobId = String(isWhole);
    const [, , first, second] = await Promise.all([
      jobs.produce(JOB, { id: "later", delayMs: 600_000, ...HIGH }),
      jobs.cancel("later"),
      jobs.produce(JOB, { jobId, ...HIGH }),
      jobs.produce(JOB, { jobId }),
    ]);
    assert.deepEqual(
      [await jobs.pending("later"), first.duplicate, second.duplicate],
      [undefined, false, true],
    );
  }
});

test("only a high or low output to a topic without priorities fails, and its job stores the reason", async (t) => {
  const { agent, client } = await start(t);
  const NORMAL = { priority: "normal" } as const;
  await client.topic("jobs").produce(JOB, NORMAL);
  // The first client still assumes that the topic has priorities.
  await using other = connect(agent.rpcAddress);
  await other.deleteTopic("jobs");
  await other.createTopic("jobs");
  const source = client.topic("source", { create: true });
  const cases = [NORMAL, { ...NORMAL, jobId: "a" }, HIGH, { ...LOW, jobId: "b" }];
  for (const _ of cases) await source.produce(JOB);
  await source
    .consumer("g", { follow: false, attempts: 1, onError: () => undefined })
    .run((record) => record.produce("jobs", JOB, cases[record.offset]));
  assert.deepEqual(await countsIn(client), [2]);
  for (const offset of [2, 3]) {
    const { state, error = "" } = await source.jobState("g", { offset });
    assert.equal(state, "dead");
    assert.match(error, /the topic "jobs" has no priorities: remove the priority/);
  }
});
