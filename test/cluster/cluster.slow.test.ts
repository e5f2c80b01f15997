/** Servers in one process that replicate one log. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import type { Agent } from "../../src/agent/index.ts";
import { decodeBatch } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";

const bytes = (text: string): Buffer => Buffer.from(text);

/** All records that a server returns to a reader. */
async function valuesOf({ commitLog }: Agent): Promise<string[]> {
  const values: string[] = [];
  while (values.length < commitLog.highWatermark) {
    for (const batch of await commitLog.read(values.length, 1_000_000)) {
      for (const { value } of decodeBatch(batch)) values.push(Buffer.from(value ?? []).toString());
    }
  }
  return values;
}

describe("three servers", { concurrency: true }, () => {
  test("records that were appended to the leader can be read on all servers, each once", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    await using client = connect(leader.rpcAddress);
    const values = Array.from({ length: 20 }, (_, at) => `record ${at}`);
    for (const value of values) await client.produce({ value: bytes(value) });
    await cluster.untilEven();
    for (const agent of cluster.agents) {
      assert.deepEqual(await valuesOf(agent), values);
      await using reader = connect(agent.rpcAddress);
      assert.equal((await reader.read(19)).value?.toString(), "record 19");
      await assert.rejects(reader.read(21), { code: "OFFSET_OUT_OF_RANGE" });
    }
  });

  test("every server lists all servers and the leader", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    for (const agent of cluster.agents) await until(() => isReady(agent), "it is not ready");
    for (const agent of cluster.agents) {
      await using client = connect(agent.rpcAddress);
      const { servers } = await client.servers();
      const byId = (a: { id: string }, b: { id: string }): number => (a.id < b.id ? -1 : 1);
      assert.deepEqual(
        servers.toSorted(byId).map(({ id, rpcAddress, httpAddress, role, isLeader }) => ({
          id,
          rpcAddress,
          httpAddress,
          role,
          isLeader,
        })),
        cluster.agents.map((each, at) => ({
          id: "abc".charAt(at),
          rpcAddress: each.rpcAddress,
          httpAddress: each.httpAddress,
          role: "voter",
          isLeader: each === leader,
        })),
      );
    }
  });

  test("the leader reports the high watermark of each server, and followers report their own", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    for (let at = 0; at < 3; at++) await leader.commitLog.append({ value: bytes("x") }, {});
    await cluster.untilEven();
    const marksOf = (agent: Agent): (number | undefined)[] => {
      const { servers } = agent.commitLog.servers();
      return ["a", "b", "c"].map((name) => servers.find(({ id }) => id === name)?.highWatermark);
    };
    await until(
      () => marksOf(leader).every((mark) => mark === 3),
      "the high watermark of a follower is missing",
    );
    for (const [at, agent] of cluster.agents.entries()) {
      if (agent === leader) continue;
      const own = [undefined, undefined, undefined].map((_, each) => (each === at ? 3 : undefined));
      assert.deepEqual(marksOf(agent), own);
      await using client = connect(agent.rpcAddress);
      const { servers } = await client.servers();
      assert.deepEqual(
        servers.map(({ highWatermark }) => highWatermark ?? -1).toSorted(),
        [-1, -1, 3],
      );
    }
  });

  test("a follower that is behind is reported as such", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    const [gone = assert.fail()] = cluster.agents.filter((agent) => agent !== leader);
    await leader.commitLog.append({ value: bytes("for all") }, {});
    await cluster.untilEven();
    const { replicaId } = gone.replica;
    await until(
      () => leader.replica.members.isCaughtUp(replicaId),
      "it did not report its last entry",
    );
    await gone.close();
    await leader.commitLog.append({ value: bytes("without it") }, {});
    const { servers } = leader.commitLog.servers();
    const marks = servers.map(({ highWatermark = -1 }) => highWatermark).toSorted();
    assert.deepEqual([marks[0], marks[2]], [1, 2]);
  });

  test("a removed server receives no more entries", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    await leader.commitLog.append({ value: bytes("for all") }, {});
    await cluster.untilEven();
    const gone = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
    await leader.replica.members.remove(gone.replica.replicaId);
    await leader.commitLog.append({ value: bytes("for the remaining members") }, {});
    const stays = cluster.agents.filter((agent) => agent !== gone);
    await until(() => stays.every(({ commitLog }) => commitLog.highWatermark === 2), "no record");
    assert.deepEqual(await valuesOf(gone), ["for all"]);
  });

  test("a leader that shuts down transfers its leadership and remains a voter", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    const { term } = leader.replica.status;
    const stay = cluster.agents.filter((agent) => agent !== leader);
    // An election could only start after it is gone.
    const isLed = (): boolean => stay.some(({ replica }) => replica.isLeading);
    const led = until(isLed, "no server was asked to lead").then(() => leader.replica.status);
    await leader.close();
    assert.equal((await led).term, term + 1);
    for (const { replica } of stay) assert.equal(replica.status.configuration.voters.length, 3);
  });

  test("the same with certificates and only TLS", async (t) => {
    const secure = await clusterCredentials(3);
    t.after(() => secure.remove());
    const cluster = await startCluster(t, 3, { settingsFor: secure.settingsFor });
    const leader = await cluster.untilLed();
    await using client = connect(leader.rpcAddress, { tls: secure.root });
    await client.produce({ value: bytes("secret") });
    await cluster.untilEven();
    for (const agent of cluster.agents) assert.deepEqual(await valuesOf(agent), ["secret"]);
  });

  test("one certificate for all servers works if each server allows it", async (t) => {
    const secure = await clusterCredentials(2, { isShared: true });
    t.after(() => secure.remove());
    const cluster = await startCluster(t, 2, { settingsFor: secure.settingsFor });
    const leader = await cluster.untilLed();
    await using client = connect(leader.rpcAddress, { tls: secure.root });
    await client.produce({ value: bytes("shared") });
    await cluster.untilEven();
    for (const agent of cluster.agents) assert.deepEqual(await valuesOf(agent), ["shared"]);
  });
});

async function isReady({ rpcAddress }: Agent): Promise<boolean> {
  return (await fetch(`http://${rpcAddress}/readyz`)).ok;
}
