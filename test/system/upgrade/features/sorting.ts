/** Each version gets the sorted segments of the other. At the end, this version reads them cold. */
import assert from "node:assert/strict";
import type { Client } from "../../../../src/clients/node/index.ts";
import { sparseSegmentsIn } from "../../../fixtures/level-6.ts";
import {
  assertClicks,
  CLICK_PARTITIONS,
  clickAt,
  CLICKS_PER_SEGMENT,
  SORTED_SEGMENT_BYTES,
  sortedPacksIn,
  sortedSegmentsIn,
} from "../../../fixtures/level-7.ts";
import { runProgram } from "../../../support/program.ts";
import { CLICKS } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import { tieringAt, untilArchivedAt } from "../../support/archived.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import { PRESENT, replaceAll } from "../upgrade.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

/** The least that is allowed with the segments of `SORT_FLAGS`. */
const LOCAL_BYTES = 8 * SORTED_SEGMENT_BYTES;
const COLD_SORTED_FLAGS: readonly string[] = ["--local-bytes", `${LOCAL_BYTES}`];

export async function sorting(scene: Scene): Promise<Part> {
  const { cluster, client, released, archive } = scene;
  await client.createTopic(CLICKS, { partitions: CLICK_PARTITIONS });
  let clicks = 0;
  /** The sorted segments that `sort` has waited for begin before this index. */
  let sortedEnd = 0;

  /** Appends small batches. Resolves when all servers and the archive have sorted some of them. */
  const sort = async (): Promise<void> => {
    const { commitIndex } = await client.status();
    // The first segment has earlier entries, and the last one stays active.
    for (const end = clicks + 3 * CLICKS_PER_SEGMENT; clicks < end; clicks++) {
      await appendClicks(client, clicks);
    }
    await until("all servers and the archive have sorted", async () => {
      const all = [...dataDirsOf(cluster).map(sortedSegmentsIn), await sortedPacksIn(archive)];
      return all.every((firsts) => firsts.some((first) => first > commitIndex)) || undefined;
    });
    sortedEnd = (await client.status()).commitIndex;
  };
  const compareAt = (at: number) => scene.compare(cluster.addresses[at] ?? assert.fail());
  await sort();
  let isRolledBack = false;
  return {
    async afterUpgrade(at, rest) {
      await compareAt(at);
      if (rest.length !== 1 || isRolledBack) return;
      await sort();
      await verifyFollower(cluster, released);
    },
    afterReturn(at) {
      isRolledBack = true;
      return compareAt(at);
    },
    async atEnd() {
      await untilArchivedAt(cluster.addresses[await cluster.leader()] ?? assert.fail());
      runProgram(process.execPath, [PRESENT.main, "archive", "verify", archive]);
      await readCold(scene, sortedEnd);
    },
    compare: (own) => assertClicks(own, clicks),
  };
}

async function appendClicks(client: Client, offset: number): Promise<void> {
  const appends = Array.from({ length: CLICK_PARTITIONS }, (_, partition) =>
    client.topic(CLICKS, { partition }).produce({ value: clickAt(partition, offset) }),
  );
  await Promise.all(appends);
}

function dataDirsOf(cluster: ClusterProcesses): string[] {
  return cluster.addresses.map((_, at) => cluster.dataDir(at));
}

/** A running server would repair what it cannot read from its peers, so check a stopped follower's files. */
async function verifyFollower(cluster: ClusterProcesses, { main }: Version): Promise<void> {
  const at = ((await cluster.leader()) + 1) % cluster.count;
  assert.equal(await cluster.end(at, "SIGTERM"), 0);
  runProgram(process.execPath, [main, "log", "verify", cluster.dataDir(at)]);
  await cluster.run(at);
}

/** Turns on tiering, and fills the servers until they must read earlier records from the archive. */
async function readCold(scene: Scene, sortedEnd: number): Promise<void> {
  const { cluster, client } = scene;
  const tiered = { ...PRESENT, flags: COLD_SORTED_FLAGS };
  await replaceAll(cluster, tiered, () => cluster.leader());
  // Small sparse segments stay local, but they have room for only a part of what one call of `sort` appends.
  const isCold = (dataDir: string): boolean => {
    const sparse = sparseSegmentsIn(dataDir).map(({ firstIndex }) => firstIndex);
    return sortedSegmentsIn(dataDir).every((first) => first > sortedEnd || sparse.includes(first));
  };
  await until("the sorted segments are cold", async () => {
    const value = new Uint8Array(SORTED_SEGMENT_BYTES);
    await client.topic("filler", { create: true }).produce({ value });
    return dataDirsOf(cluster).every(isCold) || undefined;
  });
  for (const address of cluster.addresses) {
    await scene.compare(address);
    const { fetches, lostSegments } = await tieringAt(address);
    assert.deepEqual([fetches > 0, lostSegments], [true, 0]);
  }
}
