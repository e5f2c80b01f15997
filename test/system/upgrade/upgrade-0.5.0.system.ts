/** The rolling upgrade from 0.5.0 and the rollback. Each version gets the sparse segments and merged packs of the other. */
import { test } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { mergedEndIn, PACK_MERGE_FLAGS, sparseSegmentsIn } from "../../fixtures/level-6.ts";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { until } from "../kafka/tools/until.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { upgradeTiered } from "./upgrade-tiered.ts";
import { retryOnRelease } from "./upgrade.ts";

const EXPIRED_SEGMENTS = 8;

/** Fills segments with a topic and deletes it. Resolves when all servers and the archive have merged some of them. */
async function merge(cluster: ClusterProcesses, archive: string): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  const { commitIndex } = await client.status();
  const fill = async (name: string, segments: number): Promise<void> => {
    const topic = client.topic(name, { create: true });
    for (let n = 0; n < segments; n++) {
      await retryOnRelease(cluster, () => topic.produce({ value: new Uint8Array(66_000) }));
    }
    await client.deleteTopic(name);
  };
  await fill("expired", EXPIRED_SEGMENTS);
  const hasMerged = (at: number): boolean =>
    sparseSegmentsIn(cluster.dataDir(at)).some(({ endIndex }) => endIndex > commitIndex);
  await until("all servers have merged", () =>
    Promise.resolve([...cluster.addresses.keys()].every(hasMerged) || undefined),
  );
  // The archive uses only the deletions and the feature level that are in a pack.
  await fill("later", 3);
  await until(
    "packs are merged",
    async () => (await mergedEndIn(archive)) > commitIndex || undefined,
  );
}

test(
  "a tiered cluster of 0.5.0 is upgraded and rolled back, with sparse segments and merged packs",
  needsClients("confluent"),
  (t) =>
    upgradeTiered(makeFolder(t), { release: "0.5.0", flags: PACK_MERGE_FLAGS, prepare: merge }),
);
