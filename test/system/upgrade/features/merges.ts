/** Each version gets the sparse segments and merged packs of the other. */
import { connect } from "../../../../src/clients/node/index.ts";
import { mergedEndIn, sparseSegmentsIn } from "../../../fixtures/level-6.ts";
import { until } from "../../kafka/tools/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import { retryOnRelease } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const EXPIRED_SEGMENTS = 8;

export async function merges({ cluster, archive }: Scene): Promise<Part> {
  await merge(cluster, archive);
  return {
    async afterUpgrade(_, rest) {
      if (rest.length === 0) await merge(cluster, archive);
    },
  };
}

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
