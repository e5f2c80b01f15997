/** The limit for all topics, in a cluster with real disks. */
import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import type { Agent } from "../../src/agent/index.ts";
import { systemClock } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { hurryRetention } from "../support/hurry-retention.ts";
import { runCli } from "../support/server.ts";

const SEGMENT_BYTES = 16 * 1024;
const TOTAL_BYTES = 8 * SEGMENT_BYTES;
const LIMITED = { segmentBytes: SEGMENT_BYTES, retentionTotalBytes: TOTAL_BYTES };
const value = new Uint8Array(4_000);

function bytesOnDisk({ dataDir }: Agent): number {
  const folder = join(dataDir, "logs", "default");
  const stores = readdirSync(folder).filter((name) => name.endsWith(".log"));
  const sizeOf = (name: string): number =>
    statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0;
  return stores.reduce((sum, name) => sum + sizeOf(name), 0);
}

/** Waits until the records of `default` before `offset` are deleted, and the disk is within `slackBytes` of the limit. */
function untilCut(agent: Agent, offset: number, slackBytes = SEGMENT_BYTES / 4): Promise<void> {
  const { log, partitions } = agent.replica;
  return until(
    async () => {
      await log.retention.reclaim.run();
      const isCut = partitions.default.lowestOffset > offset;
      return isCut && bytesOnDisk(agent) <= TOTAL_BYTES + slackBytes;
    },
    () => `the disk has ${bytesOnDisk(agent)} bytes`,
    20_000,
  );
}

/** Appends more than the limit, so that all earlier records are due for deletion. */
async function fill(leader: Agent): Promise<void> {
  const { highWatermark } = leader.commitLog;
  for (let at = 0; at < 50; at++) await leader.replica.appends.append({ value });
  await untilCut(leader, highWatermark);
}

/** The group `billing` commits the first record of `quiet`, and leaves. */
async function consumeFirstRecord({ kafkaAddress = "" }: Agent): Promise<void> {
  const kafka = new kafkajs.Kafka({ brokers: [kafkaAddress], logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 10 });
  const committed = new Promise((resolve) => consumer.on(consumer.events.COMMIT_OFFSETS, resolve));
  await consumer.subscribe({ topic: "quiet", fromBeginning: true });
  await consumer.run({ eachMessage: () => Promise.resolve() });
  await committed;
  await consumer.disconnect();
}

test("the oldest records of all topics leave the disks; groups, topics and producers stay", async (t) => {
  hurryRetention(t);
  const servers = await startCluster(t, 3, {
    settings: { ...LIMITED, kafkaGroupDelay: 0 },
    // The fourth one has no coordinator for members.
    settingsFor: (at) => ({ kafkaPort: at < 3 ? "auto" : 0 }),
  });
  let leader = await servers.untilLed();
  const settings = { "retention.ms": "-1", team: "shop" };
  await leader.replica.appends.changeTopic({ kind: "create", name: "quiet", settings });
  await leader.replica.appends.changeTopic({ kind: "create", name: "busy", partitions: 2 });
  const { id, epoch } = await leader.replica.appends.createProducer("p");
  const stamped = async (sequence: number): Promise<number> => {
    const options = { to: { topic: "quiet", partition: 0 }, stamp: { id, epoch, sequence } };
    return (await leader.replica.appends.append({ value }, options)).baseOffset;
  };
  await stamped(0);
  await consumeFirstRecord(leader);

  // The second round meets the segments that the first one has merged.
  for (let round = 0; round < 2; round++) {
    const { highWatermark } = leader.commitLog;
    for (let at = 0; at < 30; at++) {
      await leader.replica.appends.append({ value });
      await leader.replica.appends.append({ value }, { to: { topic: "busy", partition: at % 2 } });
    }
    for (const agent of servers.agents) {
      // Followers have other segment boundaries.
      await untilCut(agent, highWatermark, agent === leader ? undefined : 2 * SEGMENT_BYTES);
    }
  }
  assert.ok(
    bytesOnDisk(leader) > TOTAL_BYTES - 2 * SEGMENT_BYTES,
    "no more is deleted than needed",
  );

  // A new server has nothing but the segments that are left.
  const fresh = await servers.start(3);
  await servers.untilVoters(4);
  const address = ["--address", leader.rpcAddress];
  await runCli(["cluster", "transfer-leader", "--to", "d", ...address]);
  await until(() => fresh.replica.isLeading, "the new server does not lead");
  leader = fresh;
  const quiet = leader.replica.topicTable.named("quiet");
  assert.deepEqual([quiet?.settings, quiet?.partitions[0]?.lowestOffset], [settings, 1]);
  assert.deepEqual([await stamped(0), await stamped(1)], [0, 1], "a repetition is recognised");
  const group = await runCli(["group", "describe", "billing", ...address]);
  assert.match(group.stdout, /^quiet +0 +1 +2 +1/m, group.stderr);
  for (const partition of [0, 1]) {
    const records = recordsAt(leader.replica, { topic: "busy", partition }) ?? assert.fail();
    assert.ok(records.lowestOffset > 15 && records.lowestOffset < 30);
    assert.ok((await leader.replica.reader(records).read(records.lowestOffset, 1)).length > 0);
  }
  assert.ok(
    leader.replica.partitions.default.lowestOffset > 30 &&
      leader.replica.partitions.default.lowestOffset < 60,
  );
  const status = await runCli(["cluster", "status", ...address]);
  assert.match(
    status.stdout,
    /^all topics: 4 with 5 partitions, \d+ bytes, limited to 131072 bytes/m,
  );
});

test("a quiet compacted topic keeps its keys, and does not keep the old segments", async (t) => {
  hurryRetention(t);
  const servers = await startCluster(t, 1, {
    settings: { ...LIMITED, compactionInterval: 20 },
  });
  const leader = await servers.untilLed();
  const { replica } = leader;
  for (const name of ["compact", "compact,delete"]) {
    const topic = name.replace(",", "-");
    const settings = { "cleanup.policy": name };
    await replica.appends.changeTopic({ kind: "create", name: topic, settings });
    for (const [at, key] of ["a", "b", "a"].entries()) {
      const record = { key: Buffer.from(key), value: Buffer.from(`${key}${at}`) };
      await replica.appends.append(record, { to: { topic, partition: 0 } });
    }
  }
  await fill(leader);
  await fill(leader);
  await using client = connect(leader.rpcAddress);
  const valuesOf = async (topic: string): Promise<string[]> => {
    const values: string[] = [];
    for await (const record of client.topic(topic).records()) values.push(record.text());
    return values;
  };
  assert.deepEqual(await valuesOf("compact"), ["a0", "b1", "a2"]);
  assert.deepEqual(await valuesOf("compact-delete"), []);
});

test("pending records and dedupeIds stay, and do not keep the old segments", async (t) => {
  hurryRetention(t);
  const servers = await startCluster(t, 1, {
    settings: { ...LIMITED, compactionInterval: 20 },
  });
  const leader = await servers.untilLed();
  await using client = connect(leader.rpcAddress);
  const topic = client.topic("later", { create: true });
  const options = { delayMs: 600_000, dedupeId: "a" };
  const first = await topic.produce({ value: "kept" }, options);
  await topic.cancel((await topic.produce({ value: "cancelled" }, { delayMs: 500_000 })).id);
  await fill(leader);
  await fill(leader);
  assert.deepEqual(await topic.produce({ value: "again" }, options), { ...first, duplicate: true });
  t.mock.method(systemClock, "now", () => Date.now() + options.delayMs);
  await until(async () => (await topic.offsets()).next > 0);
  assert.equal((await topic.read(0)).text(), "kept");
});

test("compacted records and groups stay where they are, and the disk keeps the limit", async (t) => {
  hurryRetention(t);
  const settings = { compactionInterval: 20, kafkaGroupDelay: 0, kafkaPort: "auto" } as const;
  const servers = await startCluster(t, 1, {
    settings: { ...LIMITED, ...settings },
  });
  const leader = await servers.untilLed();
  const { replica } = leader;
  await using client = connect(leader.rpcAddress);
  await client.createTopic("quiet", { settings: { "cleanup.policy": "compact" } });
  await client.topic("quiet").produce({ key: "a", value: "kept" });
  await consumeFirstRecord(leader);
  const places = (): unknown[] =>
    [...replica.topicTable.all].map(({ partitions: [each] }) => [
      each?.nextOffset,
      each?.copy?.topicId,
    ]);
  await fill(leader);
  const before = places();
  await fill(leader);
  assert.deepEqual(places(), before);
  assert.ok(
    bytesOnDisk(leader) > TOTAL_BYTES - 3 * SEGMENT_BYTES,
    "no more is deleted than needed",
  );
  assert.equal((await client.topic("quiet").read(0)).text(), "kept");
  const group = await runCli(["group", "describe", "billing", "--address", leader.rpcAddress]);
  assert.match(group.stdout, /^quiet +0 +1 +1 +0/m, group.stderr);
});
