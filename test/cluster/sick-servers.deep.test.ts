/** What clients and operators see of a server that is replaced, misconfigured, or has diverged. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import type { ServerStatus } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { brokerId } from "../../src/protocols/kafka/brokers.ts";
import { DESCRIBE_CLUSTER, METADATA } from "../../src/protocols/kafka/messages/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli } from "../support/server.ts";

async function warningsAt({ httpAddress }: Agent): Promise<ServerStatus["warnings"]> {
  return ((await (await fetch(`http://${httpAddress}/v1/status`)).json()) as ServerStatus).warnings;
}

async function untilWarned(agent: Agent, code: string, message: RegExp): Promise<void> {
  const count = async (): Promise<number> =>
    (await warningsAt(agent)).filter((each) => each.code === code && message.test(each.message))
      .length;
  await until(async () => (await count()) === 1, `there is not exactly one warning ${code}`);
}

test("a replaced server is neither listed nor in sync until it has caught up", async (t) => {
  const settings = { kafkaPort: "auto", catchUpBytesPerSecond: 2 ** 20 } as const;
  const cluster = await startCluster(t, 3, { settings });
  const [a, b, c] = cluster.agents as [Agent, Agent, Agent];
  await cluster.lead(a);
  await using client = connect(a.rpcAddress);
  await client.createTopic("t");
  // More than the leader sends from memory.
  for (let at = 0; at < 32; at++) await client.topic("t").produce({ value: randomBytes(500_000) });
  const viewOf = async ({ kafkaAddress = "" }: Agent): Promise<string> => {
    using kafka = await KafkaClient.open(kafkaAddress);
    const { brokers, topics } = await kafka.ask(METADATA, 6, { topics: [{ name: "t" }] });
    const described = await kafka.ask(DESCRIBE_CLUSTER, 0, {});
    const { replicaNodes = [], isrNodes = [] } = topics[0]?.partitions[0] ?? {};
    const named = (ids: readonly number[]): string =>
      ids
        .map((id) => ["a", "b", "c"].find((name) => brokerId(name) === id))
        .toSorted()
        .join("");
    const lists = [brokers.map(({ nodeId }) => nodeId), described.brokers.map((x) => x.brokerId)];
    return [...lists, isrNodes, replicaNodes].map(named).join(" ");
  };
  const untilSeen = (view: string): Promise<void> =>
    until(
      async () =>
        (await Promise.all([a, b].map(viewOf)).catch(() => [])).join() === `${view},${view}`,
      `the view is not ${view}`,
    );
  await untilSeen("abc abc abc abc");
  await c.close();
  await untilSeen("ab ab ab abc");

  rmSync(join(cluster.folder, "c"), { recursive: true });
  const starting = cluster.start(2);
  const isCopying = (): boolean =>
    [a, b].every(({ replica }) => replica.status.configuration.learners.length > 0);
  await until(isCopying, "the new server is no learner");
  await untilSeen("ab ab ab abc");
  await starting;
  await cluster.untilVoters(3);
  await untilSeen("abc abc abc abc");
});

test("each server names the problems of a follower", async (t) => {
  const cluster = await startCluster(t, 3, {
    settingsFor: (at) => (at === 2 ? { fsync: "relaxed" } : { kafkaPort: "auto" }),
  });
  const [a, b, c] = cluster.agents as [Agent, Agent, Agent];
  await cluster.lead(a);
  for (const agent of [a, b]) await untilWarned(agent, "member-fsync-relaxed", /^c acknowledges/);
  await untilWarned(c, "fsync-relaxed", /^c acknowledges/);
  await untilWarned(c, "listeners-differ", /--kafka-port.* missing on c,/);
  assert.ok(!(await warningsAt(c)).some(({ code }) => code === "member-fsync-relaxed"));
});

for (const term of ["a later", "the same"]) {
  test(`a server keeps the records that a reverted disk has lost, and warns of a leader in ${term} term`, async (t) => {
    const cluster = await startCluster(t, 3);
    const dataOf = (name: string): string => join(cluster.folder, name);
    const produce = async (at: number, value: string): Promise<void> => {
      await using client = connect(cluster.agents[at]?.rpcAddress ?? "");
      await client.produce({ value });
    };
    // The disk of `a` is copied, and `c` goes away. Then `a` and `b` commit records.
    for (const at of [2, 0]) await cluster.agents[at]?.close();
    cpSync(dataOf("a"), dataOf("snapshot"), { recursive: true });
    await cluster.start(0);
    // The other servers need several elections to reach this term, so they do not pass it by chance.
    for (const at of [0, 1, 0, 1]) await cluster.lead(cluster.agents[at] ?? assert.fail());
    for (let count = 0; count < 20; count++) await produce(1, "only on b");
    await until(
      () => cluster.agents[1]?.commitLog.highWatermark === 20,
      "b has not committed them",
    );
    const formerTerm = cluster.agents[1]?.replica.status.term ?? assert.fail();
    // The follower stops first, or the leader would hand over and raise the term.
    for (const at of [0, 1]) await cluster.agents[at]?.close();

    rmSync(dataOf("a"), { recursive: true });
    renameSync(dataOf("snapshot"), dataOf("a"));
    const a = await cluster.start(0, { startJoinAddrs: [] });
    await cluster.start(2, { startJoinAddrs: [a.gossipAddress] });
    await produce(0, "new");
    const termMin = term === "a later" ? formerTerm + 1 : formerTerm;
    for (let round = 0; round < termMin && a.replica.status.term < termMin; round++) {
      await cluster.lead(cluster.agents[a.replica.isLeading ? 2 : 0] ?? assert.fail());
    }
    assert.equal(Math.sign(a.replica.status.term - formerTerm), term === "a later" ? 1 : 0);
    const b = await cluster.start(1, { startJoinAddrs: [a.gossipAddress] });

    await untilWarned(b, "diverged", /^Committed entry \d+ on b differs/);
    await untilWarned(
      cluster.leader ?? assert.fail(),
      "member-diverged",
      /^Committed entry \d+ on b differs/,
    );
    for (const path of ["/readyz", "/v1/records?offset=0"]) {
      assert.equal((await fetch(`http://${b.httpAddress}${path}`)).status, 503, path);
    }
    await b.close();
    assert.match((await runCli(["log", "export", dataOf("b")])).stdout, /"only on b"/);

    // Without a leader to compare with, only the marker can tell.
    for (const at of [0, 2]) await cluster.agents[at]?.close();
    const restarted = await cluster.start(1, { startJoinAddrs: [] });
    assert.ok((await warningsAt(restarted)).some(({ code }) => code === "diverged"));
    await restarted.close();

    await runCli(["cluster", "recover", dataOf("b"), "--yes"]);
    assert.ok(!existsSync(join(dataOf("b"), "diverged")));
    await cluster.start(1, { startJoinAddrs: [] });
    await produce(1, "recovered");
  });
}

test("a diverged sole voter starts and warns, but does not lead", async (t) => {
  const cluster = await startCluster(t, 1);
  await cluster.agents[0]?.close();
  const dataDir = join(cluster.folder, "a");
  const meta = JSON.parse(readFileSync(join(dataDir, "meta.json"), "utf8")) as Record<
    string,
    string
  >;
  writeFileSync(join(dataDir, "diverged"), `${meta["clusterId"]} ${meta["replicaId"]} 1\n`);
  const a = await cluster.start(0);
  await untilWarned(a, "diverged", /^Committed entry 1 on a differs/);
  assert.equal(a.replica.status.role, "follower");
});
