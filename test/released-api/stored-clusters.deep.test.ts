/** A cluster that is too old for a rolling upgrade is stopped, and all its servers start with this version. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { startAgent } from "../../src/agent/index.ts";
import type { Agent } from "../../src/agent/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { continueLevel8 } from "../fixtures/level-8.ts";
import { commitOpen, continueClock, continueFeatures, copyOf } from "../fixtures/releases.ts";
import { claimClusterPorts, STORED_SERVERS } from "../fixtures/stored-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { root } from "../support/root.ts";
import { produceStamped, storedState, valuesIn, withoutJobState } from "../support/stored-state.ts";
import type { StoredFixture } from "../support/stored-state.ts";
import { until } from "../system/kafka/tools/until.ts";

/** Starts all servers at once, because none is ready without a majority. */
async function startAll(folder: string): Promise<AsyncDisposable & { servers: Agent[] }> {
  const starts = STORED_SERVERS.map((server) =>
    startAgent({ ...server, dataDir: join(folder, server.nodeName) }),
  );
  const close = async (): Promise<void> => {
    await Promise.allSettled(starts.map(async (start) => await (await start).close()));
  };
  try {
    return { servers: await Promise.all(starts), [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function leaderOf(servers: readonly Agent[]): Promise<Agent> {
  await using client = connect(servers.map(({ rpcAddress }) => rpcAddress).join(","));
  await client.offsets({ consistency: "linearizable" });
  return await until("a server leads", async () => {
    const listed = (await client.servers()).servers.find(({ isLeader }) => isLeader);
    return servers[STORED_SERVERS.findIndex(({ nodeName }) => nodeName === listed?.id)];
  });
}

/** A repeated batch gets its stored offset, and the next one follows it. */
async function continueProducer(kafkaAddress: string, { batches }: StoredFixture): Promise<void> {
  using kafka = await KafkaClient.open(kafkaAddress);
  assert.equal(batches.length, 3);
  for (const { offset = NaN, ...batch } of batches) {
    for (const ahead of [0, batch.values.length]) {
      const stamp = { ...batch.stamp, sequence: batch.stamp.sequence + ahead };
      const response = await produceStamped(kafka, { ...batch, stamp });
      assert.deepEqual(response, { errorCode: 0, baseOffset: offset + ahead });
    }
  }
}

/** Each server accepts a job, and rejects its id a second time. */
async function runJobs(servers: readonly Agent[]): Promise<void> {
  await using client = connect(servers.map(({ rpcAddress }) => rpcAddress).join(","));
  await client.createTopic("new-jobs");
  const ids = servers.map((_, at) => `job ${at}`);
  for (const [at, jobId] of ids.entries()) {
    await using own = connect(`ipv4:${servers[at]?.rpcAddress}`);
    for (const isRepeated of [false, true]) {
      const { duplicate } = await own.topic("new-jobs").produce({ value: jobId }, { jobId });
      assert.equal(duplicate, isRepeated, jobId);
    }
  }
  const jobs = client.topic("new-jobs");
  await jobs.consumer("new-workers", { follow: false }).run(() => undefined);
  for (const jobId of ids) {
    assert.equal((await jobs.jobState("new-workers", { jobId })).state, "finished");
  }
  for (const { rpcAddress } of servers) {
    await using own = connect(`ipv4:${rpcAddress}`);
    assert.deepEqual(await valuesIn(own, "new-jobs"), ids);
  }
}

for (const release of ["release-0.2.0", "release-0.8.0"]) {
  test(`the stopped cluster of ${release} starts whole, and clients continue`, async (t) => {
    const path = join(root, "test", "fixtures", release, "cluster.json");
    const expected = JSON.parse(readFileSync(path, "utf8")) as StoredFixture;
    await using _ports = await claimClusterPorts();
    const setClock = continueClock(t, expected);
    await using cluster = await startAll(copyOf(t, release, "cluster"));
    const { servers } = cluster;
    const leader = await leaderOf(servers);
    const kafkaAddress = leader.kafkaAddress ?? assert.fail();
    for (const { rpcAddress } of servers) {
      await using own = connect(`ipv4:${rpcAddress}`);
      await own.offsets({ consistency: "linearizable" });
      assert.deepEqual(
        await storedState(`ipv4:${rpcAddress}`, kafkaAddress),
        withoutJobState(expected.state),
      );
    }

    await continueProducer(kafkaAddress, expected);
    await runJobs(servers);
    const { level8, ...earlier } = expected;
    if (level8 === undefined) return;
    await commitOpen(leader, expected);
    await continueLevel8(leader.rpcAddress, level8);
    await continueFeatures(leader, "committed", earlier, setClock);
  });
}
