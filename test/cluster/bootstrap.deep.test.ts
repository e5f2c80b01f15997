/** Servers that form a new cluster together. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";

import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";

const bytes = (text: string): Buffer => Buffer.from(text);
const SOMEWHERE = "127.0.0.1:1";

test("five servers, three of which expect each other, form one cluster that adds the others", async (t) => {
  const cluster = new TestCluster(t);
  // The first server has no address to join yet: servers that start later find it.
  await cluster.start(0, { bootstrapExpect: 3, bootstrap: false, startJoinAddrs: [SOMEWHERE] });
  for (const at of [1, 2, 3, 4]) await cluster.start(at, { bootstrapExpect: 3 });
  await cluster.untilVoters(5);
  const leader = await cluster.untilLed();
  await leader.commitLog.append({ value: bytes("one log") }, {});
  await until(
    () => cluster.agents.every(({ commitLog }) => commitLog.highWatermark === 1),
    "not all servers have it",
  );
  const ids = new Set(cluster.agents.map(({ commitLog }) => commitLog.servers().clusterId));
  assert.equal(ids.size, 1);
});

test("servers that expect different numbers wait, and report it", async (t) => {
  const heard = hearing();
  const cluster = new TestCluster(t, {
    optionsFor: (at) => (at === 0 ? { observer: heard.observer } : {}),
  });
  await cluster.start(0, { bootstrapExpect: 2, bootstrap: false, startJoinAddrs: [SOMEWHERE] });
  await cluster.start(1, { bootstrapExpect: 3 });
  await heard.told("cluster.waits", ({ reason }) => /b expects 3 servers/.test(String(reason)));
  for (const agent of cluster.agents) {
    assert.deepEqual(agent.replica.status.configuration.voters, []);
    assert.equal((await fetch(`http://${agent.rpcAddress}/readyz`)).status, 503);
  }
});

test("a server that expects only itself forms a cluster at once", async (t) => {
  const cluster = new TestCluster(t);
  const agent = await cluster.start(0, { bootstrapExpect: 1, bootstrap: false });
  await cluster.untilLed();
  await agent.commitLog.append({ value: bytes("alone") }, {});
  await agent.close();
  // A directory that belongs to a cluster ignores the expected number.
  const again = await cluster.start(0, { bootstrapExpect: 1, bootstrap: false });
  await cluster.untilLed();
  assert.equal(again.commitLog.highWatermark, 1);
});

test("a server with --bootstrap first looks for an existing cluster, such as its own before its disk was lost", async (t) => {
  const cluster = new TestCluster(t);
  const first = await cluster.start(0);
  await first.commitLog.append({ value: bytes("kept") }, {});
  const lost = await cluster.start(1, { bootstrap: true });
  await cluster.untilVoters(2);
  await until(() => lost.commitLog.highWatermark === 1, "it does not have the record");
  assert.equal(lost.commitLog.servers().clusterId, first.commitLog.servers().clusterId);
});

test("a server that made the cluster, and knows no addresses to join, gets its lost log back from the members", async (t) => {
  const cluster = await startCluster(t, 3);
  const maker = cluster.agents[0] ?? assert.fail();
  await maker.commitLog.append({ value: bytes("kept") }, {});
  await cluster.untilEven();
  await maker.close();
  await rm(join(maker.dataDir, "logs"), { recursive: true });
  const again = await cluster.start(0, { bootstrap: true, startJoinAddrs: [] });
  await until(() => again.commitLog.highWatermark === 1, "it does not have the record");
  await cluster.untilVoters(3);
});

test("a server that made the cluster with others gets its lost log back, knows the members, and can lead", async (t) => {
  const cluster = new TestCluster(t);
  await cluster.start(0, { bootstrapExpect: 3, bootstrap: false, startJoinAddrs: [SOMEWHERE] });
  for (const at of [1, 2]) await cluster.start(at, { bootstrapExpect: 3 });
  const leader = await cluster.untilLed();
  await leader.commitLog.append({ value: bytes("kept") }, {});
  await cluster.untilEven();
  const at = cluster.agents.findIndex((agent) => agent !== leader);
  const lost = cluster.agents[at] ?? assert.fail();
  await lost.close();
  await rm(join(lost.dataDir, "logs"), { recursive: true });
  const again = await cluster.start(at, { bootstrapExpect: 3 });
  await until(() => again.commitLog.highWatermark === 1, "it does not have the record");
  assert.equal(again.replica.status.configuration.voters.length, 3);
});

test("a server with --bootstrap makes a cluster if the addresses to join do not answer", async (t) => {
  const cluster = new TestCluster(t);
  const agent = await cluster.start(0, { startJoinAddrs: [SOMEWHERE] });
  await cluster.untilLed();
  await agent.commitLog.append({ value: bytes("alone") }, {});
});

test("a server with only addresses to join makes no cluster while they do not answer, and joins later", async (t) => {
  const heard = hearing();
  const cluster = new TestCluster(t, {
    optionsFor: (at) => (at === 1 ? { observer: heard.observer } : {}),
  });
  const first = await cluster.start(0);
  await first.commitLog.append({ value: bytes("theirs") }, {});
  const { gossipAddress } = first;
  const { clusterId } = first.commitLog.servers();
  await first.close();
  for (let starts = 1; starts <= 2; starts++) {
    const lost = await cluster.start(1, { startJoinAddrs: [gossipAddress] });
    // By then it has searched for longer than a server with --bootstrap does.
    await heard.told("gossip.join-failed", ({ attempt }) => Number(attempt) >= 2);
    assert.deepEqual(lost.replica.status.configuration.voters, []);
    assert.equal(lost.commitLog.servers().clusterId, "");
    assert.equal(lost.replica.status.lastIndex, 0);
    await assert.rejects(lost.commitLog.append({ value: bytes("its own") }, {}), {
      code: "NOT_LEADER",
    });
    assert.equal((await fetch(`http://${lost.rpcAddress}/readyz`)).status, 503);
    if (starts === 1) await lost.close();
    heard.forget();
  }
  await cluster.start(0, { bindAddr: gossipAddress, bootstrap: false, startJoinAddrs: [] });
  await cluster.untilVoters(2);
  await cluster.untilEven();
  const ids = cluster.agents.map(({ commitLog }) => commitLog.servers().clusterId);
  assert.deepEqual(ids, [clusterId, clusterId]);
});
