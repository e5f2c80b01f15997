/** The rolling upgrade from 0.7.0 and the rollback. Each version gets the sorted segments and packs of the other. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { SORT_FLAGS, SORTED_SEGMENT_BYTES } from "../../fixtures/level-7.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { tieringAt, untilArchivedAt } from "../support/archived.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { Level7Load } from "./upgrade-level-7.ts";
import { startReleased, upgradeAndGoBack } from "./upgrade-run.ts";
import { installRelease, PRESENT, replaceAll } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

/** The least that is allowed with the segments of `SORT_FLAGS`. */
const LOCAL_BYTES = 8 * SORTED_SEGMENT_BYTES;

/** A running server would repair what it cannot read from its peers, so check a stopped follower's files. */
async function verifyFollower(cluster: ClusterProcesses, { main }: Version): Promise<void> {
  const at = ((await cluster.leader()) + 1) % cluster.count;
  assert.equal(await cluster.end(at, "SIGTERM"), 0);
  runProgram(process.execPath, [main, "log", "verify", cluster.dataDir(at)]);
  await cluster.run(at);
}

/** Turns on tiering, and fills the servers until they must read earlier records from the archive. */
async function readCold(
  cluster: ClusterProcesses,
  load: Level7Load,
  version: Version,
): Promise<void> {
  const tiered = { ...version, flags: ["--local-bytes", `${LOCAL_BYTES}`] };
  await replaceAll(cluster, tiered, () => cluster.leader());
  await until("the sorted segments are cold", async () => (await load.evict()) || undefined);
  for (const address of cluster.addresses) {
    await load.compare(address);
    const { fetches, lostSegments } = await tieringAt(address);
    assert.deepEqual([fetches > 0, lostSegments], [true, 0]);
  }
}

test(
  "a cluster of 0.7.0 is upgraded and rolled back, with sorted data, kept jobs and job outcomes",
  needsClients("confluent"),
  async (t) => {
    const folder = makeFolder(t);
    const released = installRelease(folder, "0.7.0");
    const archive = join(folder, "archive");
    const flags = [...SORT_FLAGS, "--archive", archive];
    await using cluster = await startReleased(folder, released, flags);
    await using load = new Level7Load(cluster, archive);
    await load.start();
    await load.sort();
    const compareAt = (at: number) => load.compare(cluster.addresses[at] ?? assert.fail());
    await upgradeAndGoBack(cluster, {
      released,
      upgraded: PRESENT,
      progress: () => load.step(),
      afterUpgrade: async (at, rest) => {
        await compareAt(at);
        if (rest.length > 0) return;
        await load.sort();
        await verifyFollower(cluster, released);
      },
      afterReturn: compareAt,
    });

    await untilArchivedAt(cluster.addresses[await cluster.leader()] ?? assert.fail());
    for (const { main, release = "present" } of [PRESENT, released]) {
      const dataDir = join(folder, `restored-${release}`);
      runProgram(process.execPath, [main, "archive", "verify", archive]);
      runProgram(process.execPath, [main, "restore", archive, "--data-dir", dataDir]);
      await using server = new AgentProcess({ dataDir, main });
      await load.compare(await server.ready);
    }
    await readCold(cluster, load, released);
  },
);
