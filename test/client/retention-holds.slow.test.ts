/** Dead letters under the total size limit, and Kafka groups that have not committed, on real servers. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { AgentConfig } from "../../src/agent/index.ts";
import { ProglogError, systemClock } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { Retention } from "../../src/cluster/replica/retention.ts";
import { GuardedRemovals } from "../../src/cluster/replica/unfinished/guarded-removals.ts";
import { GroupRetentionGuard } from "../../src/groups/admin/index.ts";
import { GroupService } from "../../src/groups/kafka/driver/index.ts";
import { until } from "../support/cluster.ts";
import { startServer, succeeds } from "../support/server.ts";

const KEEP = { retention: { bytes: 1, keepUnfinished: true } };
const ONCE = { attempts: 1, follow: false, onError: () => undefined };
const DEAD = "jobs.mailer.dead";
const SEGMENT_BYTES = 65_536;
const HOUR_MS = 3_600_000;

const folder = mkdtempSync(join(tmpdir(), "proglog-holds-"));
after(() => rmSync(folder, { recursive: true }));

/** A server whose retention runs on demand. */
async function start(t: TestContext, settings: Partial<AgentConfig>) {
  const { mock } = t.mock.method(Retention.prototype, "start", () => undefined);
  const agent = await startServer(t, { fsync: "relaxed", ...settings });
  mock.restore();
  const client = connect(agent.rpcAddress);
  t.after(() => client.close());
  return {
    agent,
    client,
    cli: (...args: string[]) => succeeds([...args, "--address", agent.rpcAddress]),
    work: (handler = (): void => undefined) =>
      client.topic("jobs").consumer("mailer", ONCE).run(handler),
    /** The lowest offset after a pass. A topic's size limit keeps the last batch. */
    retain: async (topic: string) => {
      await (mock.calls[0]?.this as Retention).look();
      return (await client.describeTopic(topic)).partitions[0]?.lowest;
    },
  };
}

/** Four dead letters that are beyond the total size limit. Only the topic `keeping` keeps unfinished records. */
async function withLetters(t: TestContext, keeping?: string) {
  const server = await start(t, {
    segmentBytes: SEGMENT_BYTES,
    retentionTotalBytes: 4 * SEGMENT_BYTES,
  });
  const { client, work } = server;
  for (const topic of ["jobs", "clicks"]) await client.createTopic(topic);
  for (let count = 0; count < 4; count++) {
    await client.topic("jobs").produce({ value: "bad" });
    await work(() => assert.fail("no mailbox"));
  }
  const keep = (topic: string) =>
    client.changeTopic(topic, { retention: { keepUnfinished: true } });
  if (keeping !== undefined) await keep(keeping);
  /** The lowest offset of the dead letters after traffic in another topic has exceeded the limit. */
  const flood = async () => {
    const value = randomBytes(SEGMENT_BYTES);
    for (let count = 0; count < 8; count++) await client.topic("clicks").produce({ value });
    return server.retain(DEAD);
  };
  return { ...server, keep, flood };
}

for (const keeping of ["jobs", DEAD]) {
  test(`if ${keeping} keeps records, the total limit deletes only handled dead letters`, async (t) => {
    const { client, cli, flood, retain, work } = await withLetters(t, keeping);
    assert.equal(await flood(), 0);
    assert.notEqual(await retain("clicks"), 0);
    assert.match(
      await cli("topic", "describe", DEAD),
      /dead letters of the group mailer .* offset 0 /,
    );
    const discard = [0, 3].map((from) => ({ from, to: from + 1 }));
    await client.changeGroup("mailer", { discard, redrive: [{ from: 1, to: 2 }] });
    assert.equal(await flood(), 1);
    await work();
    await client.resetGroup("mailer", { to: "end" });
    assert.equal(await flood(), 2);
    await client.changeTopic(DEAD, { retention: { bytes: 1 } });
    assert.equal(await retain(DEAD), 3);
  });
}

test("dead letters stay while their group is loading or deleted, until the setting is turned off", async (t) => {
  const { client, flood } = await withLetters(t, "jobs");
  const { mock } = t.mock.method(GroupRetentionGuard.prototype, "estimate", () =>
    Promise.reject(new ProglogError("UNAVAILABLE", "the consumer groups are not loaded yet")),
  );
  assert.equal(await flood(), 0);
  mock.restore();
  await client.deleteGroup("mailer");
  assert.equal(await flood(), 0);
  assert.equal((await client.topicReaders([DEAD])).holds?.[0]?.group, "");
  await client.changeTopic("jobs", { retention: { keepUnfinished: false } });
  assert.equal(await flood(), 4);
});

test("a planned removal of dead letters is dropped if their source starts to keep records", async (t) => {
  const { flood, keep } = await withLetters(t);
  const { mock } = t.mock.method(
    GuardedRemovals.prototype,
    "propose",
    async function (this: GuardedRemovals, ...args: Parameters<GuardedRemovals["propose"]>) {
      mock.restore();
      await keep("jobs");
      return this.propose(...args);
    },
  );
  assert.equal(await flood(), 0);
  assert.equal(mock.calls[0]?.arguments[1], "total");
});

/** Three jobs that a worker group has finished. The Kafka group `billing` has received them, and has left. */
async function afterKafkaConsumer(t: TestContext, settings: Partial<AgentConfig> = {}) {
  const { mock } = t.mock.method(GroupService.prototype, "start");
  const server = await start(t, { kafkaPort: "auto", kafkaGroupDelay: 0, ...settings });
  const { agent, client } = server;
  await client.createTopic("jobs", KEEP);
  for (const value of "abc") await client.topic("jobs").produce({ value });
  await server.work();
  const brokers = [agent.kafkaAddress ?? ""];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 50 });
  try {
    await consumer.subscribe({ topic: "jobs", fromBeginning: true });
    await consumer.run({ autoCommit: false, eachMessage: () => Promise.resolve() });
    assert.equal(await server.retain("jobs"), 0);
  } finally {
    await consumer.disconnect();
  }
  const groups = mock.calls[0]?.this as GroupService;
  // The response to LeaveGroup does not wait until the departure is committed.
  await until(
    () => groups.running?.table?.group("billing")?.members.length === 0,
    "the member is still stored",
  );
  return { ...server, rewrite: () => groups.rewrite() };
}

test("a Kafka group that has left without a commit is shown, and holds records for an hour", async (t) => {
  const { client, cli, retain } = await afterKafkaConsumer(t);
  assert.equal(await retain("jobs"), 0);
  assert.match(await cli("topic", "describe", "jobs"), /the group billing is preventing retention/);
  const { state, lagRecords } = await client.describeGroup("billing");
  assert.deepEqual([state, lagRecords], ["Empty", 3]);
  assert.equal((await client.topicReaders(["jobs"])).readers[0]?.group, "billing");
  t.mock.method(systemClock, "now", () => Date.now() + HOUR_MS);
  assert.equal(await retain("jobs"), 2);
});

/** Runs `afterKafkaConsumer`, replaces the group's entries by a snapshot, and restarts without a Kafka port. */
async function afterRestart(t: TestContext) {
  const settings = { dataDir: join(folder, "restart") };
  const { agent, rewrite } = await afterKafkaConsumer(t, settings);
  assert.ok(await rewrite());
  await agent.close();
  const server = await start(t, settings);
  // Wait for the groups, because retention deletes nothing until they are loaded.
  await server.client.describeGroup("mailer");
  return server;
}

test("its hold survives a snapshot and a restart without a Kafka port, until it is deleted", async (t) => {
  const { cli, retain } = await afterRestart(t);
  assert.equal(await retain("jobs"), 0);
  await cli("group", "delete", "billing", "--topic", "jobs");
  assert.equal(await retain("jobs"), 2);
});
