/** What an erasure by key leaves on disks and in the archive, and what a failure in its middle leaves. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { ALL_PORTS, answersWith } from "../../../test/protocols/all-answers.ts";
import { ArchivedServers, untilArchived } from "../../../test/support/archived-server.ts";
import { startCluster, until } from "../../../test/support/cluster.ts";
import { hearing } from "../../../test/support/heard.ts";
import { runCli, startServer } from "../../../test/support/server.ts";
import { ProglogError } from "#base";
import { Consumers } from "#groups/consumers/driver";
import { ClusterClient, connect } from "#clients/node";
import { Log } from "#storage/log";
import { ProducerTable } from "#cluster/replica";
import { COMPACT_AT_ONCE, compactWhole } from "../../cluster/replica/testing/compacted.ts";
import { IndexedPack } from "../../storage/archive/packs/indexed-pack.ts";
import { restoreDataDirectory } from "../archive/restore.ts";
import type { Agent } from "../index.ts";

const MARKER = "m4rk3r";
const KEY = `${MARKER}-key`;
const topic = "people";
const SMALL = { segmentBytes: 8_192, fsync: "relaxed" } as const;
const FILLER = "x".repeat(9_000);

/** The files below a folder that contain a string. */
function filesWith(folder: string, text: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => {
    const path = join(folder, name);
    return statSync(path, { throwIfNoEntry: false })?.isFile() && readFileSync(path).includes(text);
  });
}

/** Stops a server, and rewrites its segments as it would within minutes. */
async function reclaim(agent: Agent): Promise<void> {
  await agent.close();
  const directory = join(agent.dataDir, "logs", "default");
  await using log = await Log.open({ directory, state: new ProducerTable() });
  await log.retention.reclaim.run();
}

async function eraseKey({ rpcAddress }: Agent) {
  await using operator = new ClusterClient(rpcAddress, { log: topic });
  return await operator.ask("EraseKey", { key: KEY });
}

test("an erased key is in no answer, file, object or restore, and other keys keep their past", async (t) => {
  const servers = new ArchivedServers(t);
  let agent = await servers.start("a", SMALL);
  let client = connect(agent.rpcAddress);
  t.after(() => client.close());
  const produce = (key: string, value: string, partition = 0) =>
    client.topic(topic, { partition }).produce({ key, value });
  await client.createTopic(topic, { partitions: 2 });
  await produce(KEY, `${MARKER}-first`.padEnd(5_000, "."));
  await produce("bob", "former");
  await produce("filler", FILLER);
  await produce(KEY, `${MARKER}-second`);
  await produce("bob", "present");
  await produce(KEY, `${MARKER}-moved`, 1);
  await produce("filler", FILLER);
  const stop = new AbortController();
  const options = {
    onError: () => undefined,
    backoff: { delayMsMin: 600_000, delayMsMax: 600_000 },
  };
  const quote = (record: { text(): string }): void => {
    if (record.text().includes(`${MARKER}-`) && !record.text().includes("first")) {
      throw new Error(`cannot use ${record.text()}`);
    }
  };
  await client
    .topic(topic)
    .consumer("letters", { ...options, attempts: 1, follow: false })
    .run(quote);
  const waiting = client.topic(topic).consumer("waits", { ...options, closeSignal: stop.signal });
  const running = waiting.run(quote).catch(() => undefined);
  const described = async (): Promise<string> =>
    (await fetch(`http://${agent.rpcAddress}/v1/groups/describe?group=waits`)).text();
  await until(
    async () => /second/.test(await described()) && /moved/.test(await described()),
    "no errors",
  );
  stop.abort();
  await running;
  const index = agent.replica.consensus.commitIndex;

  // The first value leaves the disk, so that only the archive knows its offset.
  await agent.replica.appends.changeTopic({ kind: "set", name: topic, settings: COMPACT_AT_ONCE });
  await compactWhole(agent.replica, topic);
  await agent.replica.appends.changeTopic({
    kind: "set",
    name: topic,
    settings: { "compaction.enabled": "false" },
  });
  for (const key of ["filler", "filler"]) await produce(key, FILLER, 1);
  await untilArchived(agent);
  await client.close();
  await reclaim(agent);
  assert.deepEqual(filesWith(agent.dataDir, `${MARKER}-first`), []);
  assert.notDeepEqual(filesWith(servers.archive, `${MARKER}-first`), []);
  agent = await servers.start("a", { ...SMALL, ...ALL_PORTS });
  await untilArchived(agent);

  // Each way to read shows the marker before the erasure.
  const before = await answersWith(agent, MARKER, "waits");
  const ways = ["rpc HTTP", "rpc gRPC", "external HTTP", "external gRPC", "http HTTP"];
  for (const way of ways) assert.ok(before.has(`${way} waits`), way);
  for (const way of [...ways, "rpc search", "kafka Fetch"]) {
    for (const name of [topic, "people.letters.dead"]) {
      assert.ok(before.has(`${way} ${name}`), `${way} ${name}`);
    }
  }
  assert.ok(before.has("kafka Fetch __proglog_held"));

  const erased = await eraseKey(agent);
  assert.deepEqual(erased, { records: 2, deadLetters: 2, removedRecords: 1, incomplete: [] });
  assert.deepEqual(await answersWith(agent, MARKER, "waits"), new Set());
  await untilArchived(agent);
  await reclaim(agent);
  assert.deepEqual(filesWith(agent.dataDir, MARKER), []);
  const heard = hearing();
  agent = await servers.start("a", SMALL, heard);
  await heard.told("archive.erased");
  await agent.close();
  assert.deepEqual(filesWith(servers.archive, MARKER), []);

  const target = { kind: "index", index } as const;
  await restoreDataDirectory({ store: servers.store, dataDir: servers.path("b"), target });
  assert.deepEqual(filesWith(servers.path("b"), MARKER), []);
  agent = await servers.start("b", { archive: "" });
  client = connect(agent.rpcAddress);
  assert.equal((await client.topic(topic, { partition: 0 }).read(1)).text(), "former");
  await client
    .topic(topic)
    .consumer("waits", { follow: false })
    .run(() => assert.fail());
  assert.match(await described(), /"skipped_records":2/);
});

test("records that only a follower still has are erased, and a server that is down is named", async (t) => {
  const cluster = await startCluster(t, 3, { settings: SMALL });
  const [a, b, c] = cluster.agents as [Agent, Agent, Agent];
  await a.replica.appends.changeTopic({ kind: "create", name: topic });
  await a.replica.appends.changeTopic({ kind: "create", name: "kept" });
  const append = (name: string, key: string, value: string) =>
    a.replica.appends.append(
      { key: Buffer.from(key), value: Buffer.from(value) },
      { to: { topic: name, partition: 0 } },
    );
  await append("kept", "k", "keeps the segment");
  await append(topic, KEY, FILLER);
  await append(topic, "bob", FILLER);
  await a.replica.retention.removeBefore({ topic, partition: 0 }, 2);
  await b.replica.readBarrier();
  await Promise.all([reclaim(a), b.close(), c.close()]);
  assert.deepEqual(filesWith(a.dataDir, MARKER), []);
  const leader = await cluster.start(0, { startJoinAddrs: [] });
  const follower = await cluster.start(1, { startJoinAddrs: [leader.gossipAddress] });
  await until(() => leader.replica.leader !== undefined, "no server leads");
  await using operator = new ClusterClient(leader.rpcAddress);
  await operator.ask("TransferLeadership", { to: "a" });
  await until(
    () => leader.replica.isLeading && follower.replica.leader?.name === "a",
    "a does not lead",
  );
  const { removedRecords, incomplete } = await eraseKey(follower);
  assert.equal(removedRecords, 1);
  assert.match(incomplete.join("\n"), /^The disk on c was not searched[^\n]*$/);
  await follower.replica.readBarrier();
  await reclaim(follower);
  assert.deepEqual(filesWith(follower.dataDir, MARKER), []);
});

test("a deleted record that only the present copy of compaction has is erased", async (t) => {
  const servers = new ArchivedServers(t);
  const settings = { ...SMALL, archive: "" };
  let agent = await servers.start("a", settings);
  const to = { topic, partition: 0 };
  await agent.replica.appends.changeTopic({
    kind: "create",
    name: topic,
    settings: COMPACT_AT_ONCE,
  });
  // These are several batches in the copy.
  for (const key of [KEY, "bob", "eve", "eve"]) {
    await agent.replica.appends.append(
      { key: Buffer.from(key), value: randomBytes(600_000) },
      { to },
    );
  }
  await compactWhole(agent.replica, topic);
  await reclaim(agent);
  agent = await servers.start("a", settings);
  await agent.replica.retention.removeBefore(to, 3);
  assert.equal((await eraseKey(agent)).removedRecords, 1);
});

test("dead letters of a deleted topic that only the archive has are erased", async (t) => {
  const servers = new ArchivedServers(t);
  let agent = await servers.start("a", SMALL);
  await using client = connect(agent.rpcAddress);
  await client.topic(topic, { create: true }).produce({ key: KEY, value: FILLER });
  await client
    .topic(topic)
    .consumer("mail", { attempts: 1, follow: false, onError: () => undefined })
    .run(() => assert.fail());
  await client.deleteTopic("people.mail.dead");
  for (const value of [FILLER, FILLER]) await client.produce({ value });
  await untilArchived(agent);
  const copies = filesWith(agent.dataDir, KEY).length;
  await reclaim(agent);
  assert.equal(filesWith(agent.dataDir, KEY).length, copies - 1);
  agent = await servers.start("a", SMALL);
  await untilArchived(agent);
  assert.deepEqual(await eraseKey(agent), {
    records: 1,
    deadLetters: 0,
    removedRecords: 1,
    incomplete: [],
  });
});

test("an erasure finds errors that only the archive has, and reads the rest of the consumers' state once", async (t) => {
  const servers = new ArchivedServers(t);
  const settings = { ...SMALL, segmentBytes: 200_000, scrubBytesPerSecond: 0 };
  let agent = await servers.start("a", settings);
  await using client = connect(agent.rpcAddress);
  const once = { attempts: 2, follow: false, onError: () => undefined };
  const backoff = { delayMsMin: 1, delayMsMax: 1 };
  const people = client.topic(topic, { create: true });
  for (const key of ["eve", KEY]) await people.produce({ key, value: `${key} lives here` });
  await people.consumer("mail", { ...once, backoff }).run((record) => assert.fail(record.text()));
  const clicks = client.topic("clicks", { create: true });
  for (let round = 0; round < 20; round++) {
    await clicks.produce({ value: randomBytes(100_000) });
    await clicks.consumer("counts", once).run(() => undefined);
  }
  await client.deleteTopic("clicks");
  const settles = t.mock.method(Consumers.prototype, "settle");
  await using operator = new ClusterClient(agent.rpcAddress, { log: topic });
  await operator.ask("EraseKey", { key: "eve" });
  // A rewrite deletes the errors from the state, so that only the archive has those of the other key.
  assert.ok(await (settles.mock.calls[0]?.this as Consumers).rewrite());
  for (const value of [FILLER.repeat(23), FILLER]) await client.produce({ value });
  await untilArchived(agent);
  await reclaim(agent);
  agent = await servers.start("a", settings);
  await untilArchived(agent);

  const reads = t.mock.method(IndexedPack.prototype, "readRanges");
  const packsRead = (): number =>
    reads.mock.calls.filter((call) => call.arguments[0].length > 0).length;
  await using second = new ClusterClient(agent.rpcAddress, { log: topic });
  await second.ask("EraseKey", { key: "no such key" });
  assert.ok(packsRead() > 5);
  reads.mock.resetCalls();
  const erased = await eraseKey(agent);
  assert.deepEqual(erased, { records: 1, deadLetters: 1, removedRecords: 0, incomplete: [] });
  assert.ok(packsRead() <= 4, `${packsRead()} packs`);
  await untilArchived(agent);
  await agent.close();
  const heard = hearing();
  await servers.start("a", settings, heard);
  await heard.told("archive.erased");
  assert.deepEqual(filesWith(servers.archive, MARKER), []);
});

test("the same command completes an erasure that has failed in its middle", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed" });
  await using client = connect(agent.rpcAddress);
  await client.topic(topic, { create: true }).produce({ key: KEY, value: MARKER });
  await client
    .topic(topic)
    .consumer("mail", { attempts: 1, follow: false, onError: () => undefined })
    .run((record) => assert.fail(record.text()));
  const { replica } = agent;
  const { eraser } = replica;
  const eraseAll = eraser.eraseAll.bind(eraser);
  const failing = t.mock.method(
    eraser,
    "eraseAll",
    async (erasures: Parameters<typeof eraseAll>[0]) => {
      if (replica.topicTable.erasures.count === 0) await eraseAll(erasures.slice(0, 1));
      throw new ProglogError("UNAVAILABLE", "the leadership has ended");
    },
  );
  await assert.rejects(eraseKey(agent), { code: "UNAVAILABLE" });
  failing.mock.restore();
  assert.equal((await eraseKey(agent)).deadLetters, 1);
  await reclaim(agent);
  assert.deepEqual(filesWith(agent.dataDir, MARKER), []);
});

test("transactions: their records are erased by key, and no tombstone overtakes an open one", async (t) => {
  const agent = await startServer(t, { kafkaPort: "auto", fsync: "relaxed" });
  await using client = connect(agent.rpcAddress);
  await client.createTopic(topic, { settings: { "cleanup.policy": "compact" } });
  const { Kafka, logLevel, CompressionTypes } = kafkajs;
  const kafka = new Kafka({ brokers: [agent.kafkaAddress as string], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "writer", maxInFlightRequests: 1 });
  await producer.connect();
  t.after(() => producer.disconnect());
  const begin = async (...keys: string[]) => {
    const transaction = await producer.transaction();
    const messages = keys.map((key) => ({ key, value: "in a transaction" }));
    await transaction.send({ topic, messages, compression: CompressionTypes.GZIP });
    return transaction;
  };
  const eraseAt = (offset: number) =>
    runCli(["cluster", "erase", String(offset), "--topic", topic, "--address", agent.rpcAddress]);
  for (const value of ["1", "2", "3"]) await client.topic(topic).produce({ key: "bob", value });
  await (await begin(KEY, "bob")).abort();
  const open = await begin(KEY, "bob");
  assert.match((await eraseAt(2)).stderr, /nothing was erased.*an open transaction/);
  assert.equal((await client.topic(topic).read(2)).text(), "3");
  assert.equal((await eraseKey(agent)).records, 2);
  await open.abort();
  assert.match((await eraseAt(2)).stderr, /appended 1 tombstone/);

  const later = await begin(KEY, "eve");
  assert.equal((await eraseKey(agent)).records, 1);
  await later.commit();
  await using table = await client.topic(topic).table();
  assert.deepEqual([...table.keys()], ["eve"]);
});

test("transactions: an open one prevents the tombstones of every partition", async (t) => {
  const agent = await startServer(t, { kafkaPort: "auto", fsync: "relaxed" });
  await using client = connect(agent.rpcAddress);
  await client.createTopic(topic, { partitions: 2, settings: { "cleanup.policy": "compact" } });
  await client.topic(topic, { partition: 1 }).produce({ key: "bob", value: "old" });
  for (const key of ["ann", "ann", "bob"]) {
    await client.topic(topic, { partition: 0 }).produce({ key, value: "new" });
  }
  const { Kafka, logLevel } = kafkajs;
  const kafka = new Kafka({ brokers: [agent.kafkaAddress as string], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "writer", maxInFlightRequests: 1 });
  await producer.connect();
  t.after(() => producer.disconnect());
  const open = await producer.transaction();
  await open.send({ topic, messages: [{ key: "bob", value: "pending", partition: 1 }] });
  await using operator = new ClusterClient(agent.rpcAddress, { log: topic });
  const erasure = operator.ask("EraseRecords", { partition: 0, from: 1, to: 3 });
  await assert.rejects(erasure, /nothing was erased.*an open transaction/);
  await open.abort();
  assert.equal(agent.replica.topicTable.named(topic)?.partitions[0]?.nextOffset, 3);
});

test("a key that this disk has merged away is erased in the archive", async (t) => {
  const servers = new ArchivedServers(t);
  const agent = await servers.start("a", SMALL);
  const { replica } = agent;
  await using client = connect(agent.rpcAddress);
  await client.topic("settings", { create: true }).produce({ value: "kept forever" });
  const people = client.topic(topic, { create: true });
  await people.produce({ key: KEY, value: MARKER });
  for (let n = 0; n < 5; n++) await people.produce({ value: FILLER });
  await replica.retention.truncateTopic(topic);
  await until(async () => {
    await replica.log.retention.reclaim.run();
    return filesWith(agent.dataDir, MARKER).length === 0;
  });
  assert.equal(replica.log.entries.isSparseAt(1), true);
  assert.notDeepEqual(filesWith(servers.archive, MARKER), []);
  assert.equal((await eraseKey(agent)).removedRecords, 1);
  await untilArchived(agent);
  replica.forgetter.archive?.hurryErasures();

  await until(() => filesWith(servers.archive, MARKER).length === 0);
});
