/** The stored client quotas beside restarts, replaced servers, retention and backups. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { QuotaStore } from "../../src/agent/clients/quota-store.ts";
import type { Agent } from "../../src/agent/index.ts";
import { limits, ProglogError, QUOTAS_TOPIC } from "../../src/base/index.ts";
import type { ClientQuota } from "../../src/base/index.ts";
import { connect } from "../../src/clients/browser/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { ReplicaPartition } from "../../src/cluster/replica/replica-partition.ts";
import { ClientTable } from "../../src/server/service/index.ts";
import { realDisk } from "../../src/storage/log/index.ts";
import type { Disk } from "../../src/storage/log/index.ts";
import { usageOf } from "../support/client-usage.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { hurryRetention } from "../support/hurry-retention.ts";
import { runCli } from "../support/server.ts";

const settings = { fsync: "relaxed" } as const;
const at = ({ rpcAddress }: Agent) => connect(`http://${rpcAddress}`);

async function setAll({ rpcAddress }: Agent, quotas: ClientQuota[], validateOnly = false) {
  await using operator = new ClusterClient(rpcAddress);
  await operator.ask("SetQuotas", { quotas, validateOnly });
}

/** Observes the rate that a server would enforce for the client id `app`. Asking the server would make it catch up. */
function watchApp(t: TestContext) {
  // Each server calls this method once while it starts.
  const loaded = t.mock.method(QuotaStore.prototype, "whenLoaded");
  const stores = new Map<Agent, QuotaStore>();
  const start = Reflect.get(TestCluster.prototype, "start");
  t.mock.method(
    TestCluster.prototype,
    "start",
    async function started(this: TestCluster, position: number) {
      const agent = await start.call(this, position);
      stores.set(agent, loaded.mock.calls.at(-1)?.this as QuotaStore);
      return agent;
    },
  );
  const rateAt = (agent: Agent): number | undefined =>
    stores.get(agent)?.quotaOf("producer_byte_rate", "", "app")?.bytesPerSecond;
  const enforces = (agent: Agent, rate: number | undefined): Promise<void> =>
    until(
      () => rateAt(agent) === rate,
      `${agent.membership.name} does not enforce the rate ${rate}`,
    );
  return { rateAt, enforces };
}

test("every server enforces the quotas, also after it was down, or joins with an empty disk", async (t) => {
  t.mock.method(ClientTable.prototype, "list", () => [usageOf("app", 1)]);
  const { enforces } = watchApp(t);
  const cluster = await startCluster(t, 3, { settings });
  const leader = await cluster.untilLed();
  const [follower = assert.fail(), other = assert.fail()] = cluster.agents.filter(
    (each) => each !== leader,
  );
  await Promise.all([
    at(follower).setQuota({ clientId: "app", producerByteRate: 1 }),
    at(other).setQuota({ defaultClientId: true, producerByteRate: 1e9 }),
  ]);
  await follower.replica.readBarrier();
  const { clients, servers } = await at(follower).clients();
  assert.equal(clients[0]?.producerByteRate, 1);
  for (const agent of cluster.agents) await enforces(agent, 1);
  assert.deepEqual([clients[0].servers, clients[0].perSecond.bytesIn], [["a", "b", "c"], 3]);
  assert.ok(servers.every(({ state }) => state === "reported"));

  const position = cluster.agents.indexOf(other);
  await other.close();
  const missing = (await at(follower).clients()).servers.filter(
    ({ state }) => state !== "reported",
  );
  assert.deepEqual(
    missing.map(({ name, state }) => [name, state]),
    [[other.membership.name, "unreachable"]],
  );
  await at(leader).deleteQuota({ clientId: "app" });
  await enforces(follower, 1e9);
  await enforces(await cluster.start(position), 1e9);
  await enforces(await cluster.start(3), 1e9);

  await assert.rejects(at(leader).deleteTopic(QUOTAS_TOPIC), /stores all its client quotas/);
  await at(leader).deleteTopic(QUOTAS_TOPIC, { force: true });
  await enforces(follower, undefined);
  await at(leader).setQuota({ clientId: "app", producerByteRate: 2 });
  for (const agent of cluster.agents) await enforces(agent, 2);
});

test("quotas outlive compaction and total retention, and are restored from a backup", async (t) => {
  const { rateAt } = watchApp(t);
  hurryRetention(t);
  const small = { segmentBytes: 64 * 1_024, retentionTotalBytes: 256 * 1_024 };
  const cluster = await startCluster(t, 1, { settings: { ...settings, ...small } });
  const first = await cluster.untilLed();
  for (const rate of [1, 2, 3]) {
    await at(first).setQuota({ clientId: "app", producerByteRate: rate });
  }
  const stored = first.replica.topicTable.named(QUOTAS_TOPIC)?.partitions[0] ?? assert.fail();
  const change = { kind: "set", name: QUOTAS_TOPIC, settings: COMPACT_AT_ONCE } as const;
  await first.replica.appends.changeTopic({ ...change, isOfServer: true });
  await until(async () => {
    await first.replica.compaction.look();
    return stored.lastRound !== undefined;
  }, "the quotas are not compacted");
  await until(async () => {
    await first.commitLog.append({ value: Buffer.alloc(32 * 1_024) }, {});
    return first.commitLog.lowestOffset > 0;
  }, "retention does not reach the records after the quotas");
  const backup = join(cluster.folder, "backup");
  assert.equal((await runCli(["backup", backup, "--address", first.rpcAddress])).code, 0);
  await first.close();
  const restarted = await cluster.start(0);
  assert.equal(rateAt(restarted), 3);

  await restarted.close();
  rmSync(first.dataDir, { recursive: true });
  const restore = await runCli(["restore", backup, "--data-dir", first.dataDir]);
  assert.equal(restore.code, 0, restore.stderr);
  assert.equal(rateAt(await cluster.start(0)), 3);
});

test("validating or deleting a quota stores nothing", async (t) => {
  const agent = await (await startCluster(t, 1, { settings })).untilLed();
  await setAll(agent, [{ user: "ann", producerByteRate: 1 }], true);
  await at(agent).deleteQuota({ user: "ann" });
  assert.deepEqual(await at(agent).quotas(), []);
  assert.equal(agent.replica.topicTable.named(QUOTAS_TOPIC), undefined);
});

test("the first quota can be set while the disk is too full for records", async (t) => {
  let freeBytes = 2 ** 40;
  const disk = Object.assign(Object.create(realDisk) as Disk, {
    free: () => Promise.resolve(freeBytes),
  });
  const cluster = await startCluster(t, 1, { settings, optionsFor: () => ({ disk }) });
  const agent = await cluster.untilLed();
  const fails = (call: Promise<unknown>): Promise<boolean> =>
    call.then(
      () => false,
      (error: unknown) => /nearly full/.test(String(error)),
    );
  freeBytes = 48 * 2 ** 20;
  await until(() => fails(agent.commitLog.append({ value: Buffer.alloc(1) }, {})));
  await at(agent).setQuota({ clientId: "app", producerByteRate: 1 });
  assert.equal((await at(agent).quotas()).length, 1);
});

test("the number and the total size of the quotas are limited", async (t) => {
  const agent = await (await startCluster(t, 1, { settings })).untilLed();
  const many = (prefix: string): ClientQuota[] =>
    Array.from({ length: limits.quotasMax }, (_, n) => ({
      user: `${prefix}${n}`,
      producerByteRate: 1,
    }));
  const full = { code: "RESOURCE_EXHAUSTED", message: /at most 2000 quotas/ };
  await assert.rejects(setAll(agent, many('"'.repeat(250))), full);
  await setAll(agent, many("user-"));
  await assert.rejects(at(agent).setQuota({ user: "more", producerByteRate: 1 }), full);
  await at(agent).setQuota({ user: "user-0", consumerByteRate: 1 });
});

test("a server keeps its quotas while it cannot read the stored ones", async (t) => {
  const { enforces } = watchApp(t);
  const agent = await (await startCluster(t, 1, { settings })).untilLed();
  await at(agent).setQuota({ clientId: "app", producerByteRate: 1 });
  const read = t.mock.method(ReplicaPartition.prototype, "read", () =>
    Promise.reject(new ProglogError("DATA_LOSS", "the record is damaged")),
  );
  await at(agent).setQuota({ clientId: "app", producerByteRate: 2 });
  await assert.rejects(at(agent).quotas(), { code: "DATA_LOSS" });
  await enforces(agent, 1);
  read.mock.restore();
  assert.deepEqual(await at(agent).quotas(), [{ clientId: "app", producerByteRate: 2 }]);
  await enforces(agent, 2);
});
