/** Reads while a server has no cluster, is far behind, or has started with damage. */
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Kafka, logLevel } from "kafkajs";

import type { Agent } from "../../src/agent/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { PeerEntries } from "../../src/cluster/replica/peer-entries.ts";
import { API_VERSIONS } from "../../src/protocols/kafka/messages/index.ts";
import { append, ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

const ONCE = { retry: { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 } };
const READS_OVER_HTTP = [
  "/?offset=0",
  "/v1/records",
  "/v1/records?from=end&follow=true",
  "/v1/records?topic=orders&partition=all",
  "/v1/offsets",
  "/v1/offsets?topic=orders&linearizable=true",
  "/v1/topics",
  "/v1/topics/totals",
  "/v1/topics/describe?topic=orders",
];

async function assertRefusesReads(server: Agent, reason: RegExp): Promise<void> {
  // With gRPC's own scheme, the client uses only this server.
  await using client = connect(`ipv4:${server.rpcAddress}`, ONCE);
  const reads = [
    () => client.read(0),
    () => client.offsets(),
    () => client.records().next(),
    () => client.records({ from: 0, follow: true }).next(),
    () => client.topic("orders", { partition: "all" }).records().next(),
    () => client.search({ text: "a" }).next(),
    () => client.topics().next(),
  ];
  for (const read of reads) await assert.rejects(read, { code: "UNAVAILABLE", message: reason });
  await client.servers();

  const url = `http://${server.httpAddress}`;
  for (const path of READS_OVER_HTTP) {
    const answer = await fetch(url + path);
    assert.equal(answer.status, 503, path);
    assert.match(await answer.text(), reason, path);
  }
  for (const path of ["/v1/status", "/v1/servers", "/healthz"]) {
    assert.equal((await fetch(url + path)).status, 200, path);
  }
}

/** The server resets the connection at first, and later closes the port. */
async function assertRefusesKafka({ kafkaAddress = "" }: Agent): Promise<void> {
  await assert.rejects(async () => {
    using kafka = await KafkaClient.open(kafkaAddress);
    await kafka.ask(API_VERSIONS, 0, {});
  }, /closed the connection|ECONNRESET|ECONNREFUSED/);
}

test("a server that belongs to no cluster refuses reads on all ports, and says why", async (t) => {
  const cluster = new TestCluster(t, { settings: { kafkaPort: "auto" } });
  const empty = await cluster.start(0, { bootstrap: false, startJoinAddrs: ["127.0.0.1:1"] });
  await assertRefusesReads(empty, /has not joined a cluster/);
  await assertRefusesKafka(empty);

  const other = await startServer(t, { kafkaPort: "auto" });
  await using client = connect(other.rpcAddress);
  await client.createTopic("orders");
  const brokers = [empty, other].map(({ kafkaAddress = "" }) => kafkaAddress);
  const admin = new Kafka({ brokers, logLevel: logLevel.NOTHING }).admin();
  await admin.connect();
  const topics = await admin.listTopics().finally(() => admin.disconnect());
  assert.deepEqual(topics, ["orders"], "kafkajs continues with its next bootstrap server");
});

test("clients do not notice a voter that catches up, which refuses reads", async (t) => {
  const settings = { catchUpBytesPerSecond: 1024, fsync: "relaxed", kafkaPort: "auto" } as const;
  const cluster = await startCluster(t, 3, { settings });
  const leader = await cluster.untilLed();
  const at = cluster.agents.findIndex((agent) => agent !== leader);
  await using writer = connect(leader.rpcAddress);
  await writer.createTopic("bulk");
  await cluster.agents[at]?.close();
  // More than the servers keep in memory, so that the leader reads at its limited rate.
  const value = "x".repeat(500_000);
  for (let i = 0; i < 60; i++) await writer.topic("bulk").produce({ value });
  await writer.createTopic("orders", { partitions: 4 });
  await writer.produce({ value: "old" });
  const late = await cluster.start(at);
  await until(() => late.replica.leader !== undefined, "the server finds no leader");
  await assertRefusesReads(late, /catching up/);
  await assertRefusesKafka(late);

  const others = cluster.agents.filter((agent) => agent !== late);
  await until(() => others.every(({ commitLog }) => commitLog.highWatermark === 1), "no record");
  await using client = connect(late.rpcAddress, { timeoutMs: Infinity });
  for (let i = 0; i < 6; i++) {
    assert.equal((await client.offsets({ consistency: "stale" })).next, 1);
  }
  await using records = client.topic("orders", { partition: "all" }).records({ follow: true });
  const fresh = [0, 1, 2, 3].map((partition) => ({
    topic: "orders",
    partition,
    records: [{ value: "new" }],
  }));
  await writer.produceAll(fresh);
  for (const { records: sent } of fresh) {
    assert.equal((await records.next()).value?.text(), sent[0]?.value);
  }
  assert.equal(late.readiness.ready, false, "it was behind all the time");
});

/** Stops a server as if it had crashed, and damages the entry that created the topic `orders`. */
async function crashAndDamage(server: Agent, dataDir: string): Promise<void> {
  const log = join(dataDir, "logs/default");
  const copy = `${dataDir}.copy`;
  cpSync(log, copy, { recursive: true });
  await server.close();
  rmSync(log, { recursive: true });
  cpSync(copy, log, { recursive: true });
  const [path = ""] = readdirSync(log).flatMap((name) =>
    name.endsWith(".log") ? join(log, name) : [],
  );
  const bytes = readFileSync(path);
  bytes.write("XX", bytes.indexOf("orders"));
  writeFileSync(path, bytes);
}

/** An idle log stores its commit index, and how far it is synced, after `idleFenceMs`. No event tells that. */
const IDLE_MS = 1_000;

async function namesAt({ httpAddress }: Agent): Promise<string[]> {
  const answer = await fetch(`http://${httpAddress}/v1/topics`);
  assert.equal(answer.status, 200);
  const { topics } = (await answer.json()) as { topics: { name: string }[] };
  return topics.map(({ name }) => name).filter((name) => name !== "default");
}

test("a follower that starts with damage below its commit index answers nothing until the repair", async (t) => {
  const cluster = await startCluster(t, 3, { settings: { kafkaPort: "auto" } });
  const leader = await cluster.untilLed();
  const at = cluster.agents.findIndex((agent) => agent !== leader);
  await using writer = connect(leader.rpcAddress);
  for (const name of ["orders", "users"]) await writer.createTopic(name);
  await sleep(IDLE_MS);
  const dataDir = join(cluster.folder, TestCluster.nameOf(at));
  await crashAndDamage(cluster.agents[at] as Agent, dataDir);
  const asking = t.mock.method(PeerEntries.prototype, "ask", () => Promise.resolve(undefined));
  const damaged = await cluster.start(at);
  await until(() => damaged.replica.leader !== undefined, "the server finds no leader");
  // The commit of the last entry is not stored if it arrives after the idle fence.
  const damagedIndex = leader.replica.topicTable.named("orders")?.id ?? assert.fail("no topic");
  assert.ok(
    damaged.replica.consensus.commitIndex >= damagedIndex,
    "the damaged entry is committed",
  );

  const url = `http://${damaged.httpAddress}`;
  assert.equal((await fetch(`${url}/subjects`)).ok, false, "schemas need a read barrier");
  await assertRefusesReads(damaged, /repairing damaged entries/);
  assert.equal((await fetch(`${url}/readyz`)).status, 503);
  await assertRefusesKafka(damaged);

  asking.mock.restore();
  await until(() => damaged.readiness.ready, "the server does not become ready");
  assert.deepEqual(await namesAt(damaged), ["orders", "users"]);
  assert.equal((await fetch(`${url}/subjects`)).status, 200);
});

for (const [title, archive, names] of [
  ["answers from what it has", "none", ["users"]],
  ["first asks its archive", "whole", ["orders", "users"]],
  ["continues if its archive lacks the entry too", "emptied", ["users"]],
] as const) {
  test(`a single server that starts with damage ${title}`, async (t) => {
    const servers = new ArchivedServers(t);
    const settings = { httpPort: "auto", ...(archive === "none" && { archive: "" }) } as const;
    const first = await servers.start("data", settings);
    await using writer = connect(first.rpcAddress);
    for (const name of ["orders", "users"]) await writer.createTopic(name);
    if (archive !== "none") await untilArchived(first);
    await sleep(IDLE_MS);
    await crashAndDamage(first, servers.path("data"));
    if (archive === "emptied") rmSync(servers.archive, { recursive: true });
    const server = await servers.start("data", settings);
    assert.equal(server.readiness.ready, archive === "none");
    await until(() => server.readiness.ready, "the server does not become ready");
    assert.deepEqual(await namesAt(server), names);
    await append(server, "more");
  });
}
