/** Topics that keep unfinished records, and the state of jobs, through the ports of real servers. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { AgentConfig, AgentOptions } from "../../src/agent/index.ts";
import { CONSUMERS_TOPIC, HELD_TOPIC } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Delivery } from "../../src/clients/node/index.ts";
import { Retention } from "../../src/cluster/replica/retention.ts";
import { realDisk } from "../../src/storage/log/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { commitOffsets } from "../support/consumer-groups.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import { hearing } from "../support/heard.ts";
import { startServer, succeeds } from "../support/server.ts";

const KEEP = { retention: { bytes: 1, keepUnfinished: true } };
const ONCE = { attempts: 1, follow: false, onError: () => undefined };
const DAY_MS = 86_400_000;

function rejectBad(record: Delivery): void {
  if (record.text() === "bad") throw new Error("no mailbox");
}

/** A server whose retention runs on demand. */
async function start(
  t: TestContext,
  settings: Partial<AgentConfig> = {},
  options: AgentOptions = {},
) {
  const { mock } = t.mock.method(Retention.prototype, "start", () => undefined);
  const heard = hearing();
  const agent = await startServer(
    t,
    { fsync: "relaxed", ...settings },
    { observer: heard.observer, ...options },
  );
  const client = connect(agent.rpcAddress);
  t.after(() => client.close());
  return {
    agent,
    client,
    heard,
    cli: (...args: string[]) => succeeds([...args, "--address", agent.rpcAddress]),
    produce: async (topic: string, values: readonly string[], partition = 0) => {
      for (const value of values) await client.topic(topic, { partition }).produce({ value });
    },
    /** The lowest offsets after a pass. A size limit keeps the last batch. */
    retain: async (topic: string) => {
      await (mock.calls[0]?.this as Retention).look();
      return (await client.describeTopic(topic)).partitions.map(({ lowest }) => lowest);
    },
  };
}

function kafkaOf(address = ""): kafkajs.Kafka {
  return new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
}

function kafkaAdminOf(t: TestContext, address = ""): kafkajs.Admin {
  const admin = kafkaOf(address).admin();
  t.after(() => admin.disconnect());
  return admin;
}

test("retention stops at a postponed job, and its group is named", async (t) => {
  const { agent, client, cli, produce, retain } = await start(t);
  await cli("topic", "create", "jobs", "--retention-bytes", "1", "--keep-unfinished");
  await produce("jobs", ["good", "bad", "later", "good", "good"]);
  assert.deepEqual(await retain("jobs"), [0]);
  assert.match(await cli("topic", "describe", "jobs"), /because the topic has no consumer group/);
  const jobs = client.topic("jobs");
  await using worker = jobs.consumer("mailer", { ...ONCE, follow: true });
  void worker.run((record) =>
    record.text() === "later" ? record.postpone(DAY_MS) : rejectBad(record),
  );
  await Promise.all([0, 1, 3, 4].map((offset) => jobs.waitForJob("mailer", { offset })));
  assert.deepEqual(await retain("jobs"), [2]);
  assert.match(
    await cli("topic", "describe", "jobs"),
    /the group mailer is preventing retention .* offset 2 .* since 2/,
  );
  const metrics = await (await fetch(`http://${agent.rpcAddress}/metrics`)).text();
  assert.match(metrics, /^proglog_retention_held_seconds\{.*group="mailer"/m);
  const job = (offset: string) =>
    cli("group", "job", "mailer", "--topic", "jobs", "--offset", offset);
  assert.equal(await job("0"), "finished\n");
  assert.match(await job("1"), /^dead\nattempts: 1\nlast error: .*no mailbox/);
  assert.match(await job("2"), /^waiting\nnext attempt: 2/);
  await client.truncateTopic("jobs");
  assert.deepEqual(await retain("jobs"), [5]);
  assert.match(await job("2"), /^cancelled\nlast error: .*record was deleted/);
});

test("a Kafka group counts in all partitions from its first commit", async (t) => {
  const { agent, client, produce, retain } = await start(t, { kafkaPort: "auto" });
  const admin = kafkaAdminOf(t, agent.kafkaAddress);
  const configEntries = [
    { name: "retention.unfinished", value: "keep" },
    { name: "retention.bytes", value: "1" },
  ];
  await admin.createTopics({ topics: [{ topic: "jobs", numPartitions: 2, configEntries }] });
  for (const partition of [0, 1]) await produce("jobs", ["a", "b", "c"], partition);
  await client.topic("jobs").consumer("mailer", ONCE).run(rejectBad);
  await commitOffsets(agent.kafkaAddress ?? "", "audit", { topic: "jobs", committed: [1] });
  assert.deepEqual(await retain("jobs"), [1, 0]);
  await assert.rejects(
    client.topic("jobs").jobState("audit", { partition: 0, offset: 0 }),
    /is a Kafka group/,
  );
  await client.deleteGroup("audit");
  assert.deepEqual(await retain("jobs"), [2, 2]);
});

test("a dead-letter queue takes settings before its first letter, and keeps redriven ones", async (t) => {
  const { client, produce, retain } = await start(t);
  const work = (handler = rejectBad) => client.topic("jobs").consumer("mailer", ONCE).run(handler);
  await client.createTopic("jobs");
  await assert.rejects(client.changeTopic("jobs.mailer.dead", KEEP), { code: "UNKNOWN_LOG" });
  await work();
  await client.changeTopic("jobs.mailer.dead", KEEP);
  for (let count = 0; count < 4; count++) await produce("jobs", ["bad"]).then(() => work());
  await client.changeGroup("mailer", { redrive: [{ from: 1, to: 2 }] });
  assert.deepEqual(await retain("jobs.mailer.dead"), [1]);
  await work(() => undefined);
  assert.deepEqual(await retain("jobs.mailer.dead"), [3]);
});

test("with damaged group state, only topics that wait for no group lose records", async (t) => {
  const { agent, client, heard, produce, retain } = await start(t);
  await client.createTopic("jobs", KEEP);
  await client.createTopic("logs", { retention: { bytes: 1, keepUnfinished: false } });
  for (const topic of ["jobs", "logs"]) await produce(topic, ["a", "b"]);
  await client.topic("jobs").consumer("mailer", ONCE).run(rejectBad);
  await agent.replica.appends.append(
    { value: Uint8Array.of(99) },
    { to: { topic: CONSUMERS_TOPIC, partition: 0 } },
  );
  await assert.rejects(client.resetGroup("mailer", { to: "end" }));
  await heard.told("consumer.state-damaged");
  assert.deepEqual([await retain("jobs"), await retain("logs")], [[0], [1]]);
});

test("on a full disk, the warning names the group, and its workers can drain the backlog", async (t) => {
  let freeBytes = 2 ** 40;
  const disk = { ...realDisk, free: () => Promise.resolve(freeBytes) };
  const { client, produce, retain } = await start(t, {}, { disk });
  const work = () => client.topic("jobs").consumer("mailer", ONCE).run(rejectBad);
  await client.createTopic("jobs", KEEP);
  await work();
  await produce("jobs", ["a", "bad", "c"]);
  await retain("jobs");
  freeBytes = (await client.status()).disk.reserveBytes - 1;
  await until(
    async () =>
      /Appends will be rejected until.*the group mailer/s.test(
        JSON.stringify((await client.status()).warnings),
      ),
    "there is no warning",
  );
  await work();
  assert.deepEqual(await retain("jobs"), [2]);
});

test("the setting is rejected with compaction, and with an unknown value", async (t) => {
  const { client } = await start(t);
  await assert.rejects(client.createTopic("jobs", { ...KEEP, compact: true }), /a compacted topic/);
  const settings = { "retention.unfinished": "Keep" };
  await assert.rejects(client.createTopic("jobs", { settings }), /"workers", "keep" or "delete"/);
});

test("the server logs the deletion of unfinished records, and the next worker hears of it", async (t) => {
  const { client, heard, produce, retain } = await start(t);
  await client.createTopic("jobs", { retention: { bytes: 1, keepUnfinished: false } });
  await client.topic("jobs").consumer("mailer", ONCE).run(rejectBad);
  await produce("jobs", ["a", "b", "c"]);
  await retain("jobs");
  const { fields } = await heard.told("retention.unfinished-deleted");
  assert.deepEqual(fields, { group: "mailer", topic: "jobs", partition: 0, offsets: "0-1" });
  const errors: unknown[] = [];
  await client
    .topic("jobs")
    .consumer("mailer", { ...ONCE, onError: (error) => errors.push(error) })
    .run(rejectBad);
  assert.match(errors.join(), /below offset 2 .* were deleted before the group "mailer"/);
});

test("a group that is created in advance holds records before its first worker starts", async (t) => {
  const { client, cli, produce, retain } = await start(t);
  await client.createTopic("jobs", KEEP);
  await produce("jobs", ["a", "b", "c", "d"]);
  await cli("group", "create", "auditor", "--topic", "jobs", "--from", "1");
  await cli("group", "create", "auditor", "--topic", "jobs", "--from", "end");
  await client.topic("jobs").consumer("mailer", ONCE).run(rejectBad);
  assert.deepEqual(await retain("jobs"), [1]);
});

test("new topics get the default retention, unless they or the Kafka defaults state one", async (t) => {
  const defaults = {
    topicRetentionMs: DAY_MS,
    topicRetentionBytes: 4_096,
    kafkaTopicRetentionMs: 0,
  };
  const { agent, client } = await start(t, { ...defaults, kafkaPort: "auto" });
  await client.topic("implicit", { create: true }).produce({ value: "bad" });
  await client.topic("implicit").consumer("mailer", ONCE).run(rejectBad);
  await client.createTopic("own", { retention: { bytes: "unlimited" } });
  await kafkaAdminOf(t, agent.kafkaAddress).createTopics({ topics: [{ topic: "kafka" }] });
  const limits: Record<string, string> = {};
  for await (const { name, settings } of client.topics()) {
    limits[name] = [settings["retention.ms"], settings["retention.bytes"]].join();
  }
  assert.deepEqual(limits, {
    [CONSUMERS_TOPIC]: ",",
    [HELD_TOPIC]: ",",
    implicit: "86400000,4096",
    "implicit.mailer.dead": ",",
    own: "86400000,-1",
    kafka: "-1,4096",
  });
});

test("a mirror does not get the default retention of its server", async (t) => {
  const { agent, client, produce } = await start(t);
  await client.createTopic("jobs");
  await produce("jobs", ["a"]);
  const target = await startServer(t, { topicRetentionMs: DAY_MS });
  await succeeds([
    "mirror",
    "jobs",
    "--from",
    agent.rpcAddress,
    "--to",
    target.rpcAddress,
    "--until-end",
  ]);
  await using copy = connect(target.rpcAddress);
  assert.deepEqual((await copy.describeTopic("jobs")).settings, {});
});

test("Kafka's AlterConfigs ends the protection only with an explicit value", async (t) => {
  const { agent, client } = await start(t, { kafkaPort: "auto" });
  await client.createTopic("jobs", KEEP);
  const admin = kafkaAdminOf(t, agent.kafkaAddress);
  const alter = async (name: string, value: string) => {
    const resources = [
      { type: kafkajs.ConfigResourceTypes.TOPIC, name: "jobs", configEntries: [{ name, value }] },
    ];
    await admin.alterConfigs({ validateOnly: false, resources });
    return (await client.describeTopic("jobs")).settings["retention.unfinished"];
  };
  assert.equal(await alter("retention.ms", "2000"), "keep");
  assert.equal(await alter("retention.unfinished", "delete"), "delete");
});

test("a job of an aborted transaction is unknown, also after its deletion", async (t) => {
  const { agent, client, produce, retain } = await start(t, { kafkaPort: "auto" });
  await client.createTopic("jobs", KEEP);
  const producer = kafkaOf(agent.kafkaAddress).producer({ transactionalId: "t", idempotent: true });
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: "jobs", messages: [{ value: "aborted" }] });
  await transaction.abort();
  await producer.disconnect();
  await produce("jobs", ["a"]);
  const jobs = client.topic("jobs");
  await jobs.consumer("mailer", ONCE).run(rejectBad);
  const stateOf = async (offset: number) => (await jobs.jobState("mailer", { offset })).state;
  assert.deepEqual([await stateOf(0), await stateOf(2)], ["unknown", "finished"]);
  assert.deepEqual(await retain("jobs"), [2]);
  assert.equal(await stateOf(0), "unknown");
});

test("retention-ms warns once that it does not cover other topics", async (t) => {
  const { client, heard } = await start(t, { retentionMs: DAY_MS });
  for (const name of ["jobs", "logs"]) await client.createTopic(name);
  const warnings = heard.events.filter(({ event }) => event === "retention.topics-not-covered");
  assert.deepEqual(
    warnings.map(({ fields }) => fields["topic"]),
    ["jobs"],
  );
});

test("waits of both clients pass a follower, and outlast a leader change", async (t) => {
  const cluster = await startCluster(t, 2, { settings: { fsync: "relaxed" } });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  await using client = connect(follower.rpcAddress);
  await client.createTopic("jobs", { partitions: 2 });
  const jobs = client.topic("jobs", { partition: "all" });
  const web = browser.connect(`http://${leader.rpcAddress}`).topic("jobs", { partition: "all" });
  const values = Array.from({ length: 1_200 }, (_, at) => (at % 100 === 0 ? "bad" : "good"));
  const positions = await Promise.all(values.map((value) => jobs.produce({ value })));
  const first = positions[0] ?? assert.fail();
  const waits = [jobs, web].map((topic) =>
    Promise.all(positions.map((each) => topic.waitForJob("mailer", each))),
  );
  await assert.rejects(jobs.waitForJob("mailer", first, { timeoutMs: 1 }), {
    code: "DEADLINE_EXCEEDED",
  });
  await assert.rejects(web.waitForJob("mailer", { offset: 0 }), /has several partitions/);
  await assert.rejects(jobs.jobState("mailer", { id: "a" } as never), /a job must be/);
  await cluster.lead(follower);
  assert.equal((await web.jobState("mailer", first)).state, "waiting");
  await jobs.consumer("mailer", ONCE).run(rejectBad, { concurrency: 100 });
  const expected = values.map((value) => (value === "bad" ? "dead" : "finished"));
  for (const ended of await Promise.all(waits)) {
    assert.deepEqual(
      ended.map(({ state }) => state),
      expected,
    );
  }
  assert.deepEqual(await web.jobState("mailer", first), await jobs.jobState("mailer", first));
});

test("a job's state needs consume on its topic, and a dead letter's error needs it on that queue", async (t) => {
  const lines = [
    "root, *, produce, allow",
    "root, *, consume, allow",
    "app, *, consume, allow",
    "app, jobs.mailer.dead, consume, deny",
    "other, jobs, produce, allow",
  ];
  const policy = lines.map((line) => `p, ${line}\n`).join("");
  const { as } = await startGuarded(t, policy, { model: DENY_MODEL, servers: 2 });
  const [root, app, other] = await Promise.all([as("root"), as("app"), as("other")]);
  await root.http("POST /v1/records?topic=jobs&create=true", { records: [{ value: "bad" }] });
  const work = (body: object) => root.http("POST /v1/work?topic=jobs&group=mailer", body);
  const [, lease] =
    /"lease":"([^"]+)"/.exec((await work({ max_leases: 1, wait_ms: 9_000 })).text) ?? assert.fail();
  await work({ results: [{ lease, offset: 0, outcome: "reject", error: "no mailbox" }] });
  for (const [route, body] of [
    ["POST /v1/jobs/wait?topic=jobs", { group: "mailer", jobs: [{ offset: 0 }], wait_ms: 30_000 }],
    ["GET /v1/jobs/state?topic=jobs&group=mailer&offset=0", undefined],
  ] as const) {
    assert.match((await root.http(route, body)).text, /"state":"dead".*"error":"no mailbox"/);
    assert.match((await app.http(route, body)).text, /"state":"dead".*"attempts":1(?!.*"error")/);
    assert.equal((await other.http(route, body)).status, 403);
  }
});

test("an offset needs its partition once the topic has several", async (t) => {
  const { client, cli } = await start(t);
  await client.createTopic("jobs");
  const jobs = client.topic("jobs");
  const position = await jobs.produce({ value: "a" });
  await client.changeTopic("jobs", { partitions: 2 });
  await assert.rejects(jobs.jobState("mailer", position), /specify the job's partition/);
  assert.deepEqual(await jobs.jobState("mailer", { ...position, partition: 0 }), {
    state: "waiting",
    partition: 0,
    offset: 0,
  });
  const wait = "group job mailer --topic jobs -p 0 --offset 0 --wait --timeout 1";
  await assert.rejects(cli(...wait.split(" ")), /within 1000 ms/);
});
