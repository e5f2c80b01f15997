/** Without `retention.unfinished`, retention waits for the worker groups that exist. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { AgentConfig } from "../../src/agent/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { CreateTopicOptions, Delivery } from "../../src/clients/node/index.ts";
import { Retention } from "../../src/cluster/replica/retention.ts";
import { Consumers } from "../../src/groups/consumers/driver/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { startServer, succeeds } from "../support/server.ts";

const DAY_MS = 86_400_000;
const ONCE = { attempts: 1, follow: false, onError: () => undefined };
/** A size limit keeps the last batch. */
const TINY = { retention: { bytes: 1 } };
const SMALL_LOG = { retentionTotalBytes: 256 * 1024, segmentBytes: 32 * 1024 };

/** A server whose retention runs on demand. */
async function start(t: TestContext, settings: Partial<AgentConfig> = {}) {
  const { mock } = t.mock.method(Retention.prototype, "start", () => undefined);
  const agent = await startServer(t, { fsync: "relaxed", ...settings });
  const client = connect(agent.rpcAddress);
  t.after(() => client.close());
  const retention = mock.calls[0]?.this as Retention;
  return {
    agent,
    client,
    retention,
    produce: async (topic: string, count: number, value = "job") => {
      for (let i = 0; i < count; i++) await client.topic(topic).produce({ value });
    },
    work: (topic: string, handler: (record: Delivery) => void = () => undefined) =>
      client.topic(topic).consumer("mailer", ONCE).run(handler),
    /** The lowest offsets after enough passes, each of which deletes only a part of the segments. */
    retain: async (...topics: string[]) => {
      for (let pass = 0; pass < 30; pass++) await retention.look();
      const offsets = await Promise.all(topics.map((topic) => client.topic(topic).offsets()));
      return offsets.map(({ lowest }) => lowest);
    },
  };
}

for (const name of ["orders", "default"]) {
  test(`the age limit of "${name}" waits for a worker group that is down`, async () => {
    await using server = await startTestServer({ clock: "manual" });
    const client = server.client();
    if (name !== "default") await client.createTopic(name, { retention: { ms: 3 * DAY_MS } });
    else await succeeds(["cluster", "set", "--retention", "3d", "--address", server.address]);
    const topic = client.topic(name);
    const handled: unknown[] = [];
    const work = () => topic.consumer("billing", ONCE).run((job) => void handled.push(job.text()));
    await topic.produce({ value: "Thursday" });
    await work();
    await topic.produce({ value: "Friday" });
    await server.advance(4 * DAY_MS);
    assert.equal((await topic.offsets()).lowest, 1);
    const described = await fetch(`${server.httpUrl}/v1/topics/readers?topics=${name}`);
    assert.match(await described.text(), /"holds":\[\{[^}]*"group":"billing"/);
    await work();
    assert.deepEqual(handled, ["Thursday", "Friday"]);
    await server.advance(DAY_MS);
    assert.equal((await topic.offsets()).lowest, 2);
  });
}

test("a size limit waits for a worker group, unless the topic opts out or the group is deleted", async (t) => {
  const { client, produce, retain } = await start(t);
  const topics: Record<string, CreateTopicOptions> = {
    plain: TINY,
    named: { ...TINY, settings: { "retention.unfinished": "workers" } },
    compacted: { ...TINY, settings: { "cleanup.policy": "compact,delete" } },
    lossy: { retention: { bytes: 1, keepUnfinished: false } },
    unread: TINY,
  };
  for (const [topic, options] of Object.entries(topics)) {
    await client.createTopic(topic, options);
    for (const key of "abcd") await client.topic(topic).produce({ key, value: "job" });
    if (topic !== "unread") await client.createGroup(topic, { topic, from: [1] });
  }
  assert.deepEqual(await retain(...Object.keys(topics)), [1, 1, 1, 3, 3]);
  await client.deleteGroup("plain");
  await produce("plain", 1);
  assert.deepEqual(await retain("plain"), [4]);
});

test("a Kafka group holds nothing by default, and a Kafka tool can opt out", async (t) => {
  const { agent, client, produce, retain } = await start(t, {
    kafkaPort: "auto",
    kafkaGroupDelay: 0,
  });
  await client.createTopic("jobs", TINY);
  await produce("jobs", 4);
  await client.createGroup("mailer", { topic: "jobs", from: [2] });
  const brokers = [agent.kafkaAddress ?? ""];
  const admin = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING }).admin();
  t.after(() => admin.disconnect());
  const partitions = [{ partition: 0, offset: "1" }];
  await admin.setOffsets({ groupId: "audit", topic: "jobs", partitions });
  assert.deepEqual(await retain("jobs"), [2]);
  const configEntries = [
    { name: "retention.bytes", value: "1" },
    { name: "retention.unfinished", value: "delete" },
  ];
  const resources = [{ type: kafkajs.ConfigResourceTypes.TOPIC, name: "jobs", configEntries }];
  await admin.alterConfigs({ validateOnly: false, resources });
  assert.deepEqual(await retain("jobs"), [3]);
});

test("a leader that has not loaded the groups deletes only from topics that opt out", async (t) => {
  const { client, retention, produce, retain } = await start(t, { segmentBytes: 4_096 });
  await client.createTopic("jobs", TINY);
  await client.createTopic("lossy", { retention: { bytes: 1, keepUnfinished: false } });
  await retention.set({ retentionBytes: 1, retentionMs: 0 });
  const names = ["jobs", "default", "lossy"];
  for (const topic of names) await produce(topic, 3, "x".repeat(5_000));
  await client.createGroup("mailer", { topic: "jobs", from: "end" });
  const { mock } = t.mock.getter(Consumers.prototype, "table", () => undefined);
  assert.deepEqual(await retain(...names), [0, 0, 2]);
  mock.restore();
  assert.deepEqual(await retain(...names), [2, 2, 2]);
});

test("the total size limit waits for worker groups, and keeps their dead letters", async (t) => {
  const { client, produce, work, retain } = await start(t, SMALL_LOG);
  for (const topic of ["jobs", "failing", "clicks"]) await client.createTopic(topic);
  for (const topic of ["jobs", "default"]) {
    await produce(topic, 3);
    await client.createGroup("mailer", { topic, from: [1] });
  }
  await produce("failing", 1);
  await work("failing", () => assert.fail("no mailbox"));
  await produce("clicks", 60, "x".repeat(10_000));
  const names = ["jobs", "default", "failing", "failing.mailer.dead"];
  assert.deepEqual(await retain(...names), [1, 1, 1, 0]);
  assert.notDeepEqual(await retain("clicks"), [0]);
  await work("jobs");
  await work("default");
  await client.deleteGroup("mailer", { topic: "failing" });
  await produce("clicks", 60, "x".repeat(10_000));
  assert.deepEqual(await retain(...names), [3, 3, 1, 1]);
});

test("queue() rejects a topic that could delete its unfinished jobs", async (t) => {
  const { client } = await start(t);
  const refusal = (message: RegExp) => ({ code: "INVALID_ARGUMENT", message });
  await client.createTopic("lossy", { retention: { keepUnfinished: false } });
  await assert.rejects(client.queue("lossy"), refusal(/retention\.unfinished=delete/));
  await client.queue("lossy", { retention: { keepUnfinished: false } });
  await client.createTopic("table", { compact: true });
  await assert.rejects(client.queue("table"), refusal(/it is compacted/));
  await assert.rejects(client.describeGroup("table-workers"), { code: "UNKNOWN_GROUP" });

  await client.createTopic("mail", { retention: { ms: DAY_MS } });
  await client.createGroup("mail-workers", { topic: "table" });
  const existing = { create: false };
  await assert.rejects(client.queue("mail", existing), refusal(/"mail-workers" is missing/));
  await client.queue("mail");
  await client.queue("mail", existing);
  await assert.rejects(client.queue("mail", { backlogBytesMax: 9 }), refusal(/backlog\.bytes/));
  await client.createTopic("forever");
  await client.queue("forever", existing);
});
