/** The client of each version reads a topic with many partitions from a leader of the other. */
import assert from "node:assert/strict";
import { checkWideReads } from "../../../client/wide-reads.ts";
import { clientOf, PRESENT } from "../upgrade.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

export async function wideReads({ cluster, released }: Scene): Promise<Part> {
  const read = async (version: Version): Promise<void> => {
    const leader = cluster.addresses[await cluster.leader()] ?? assert.fail();
    await using client = await clientOf(version, leader);
    await checkWideReads(client, "wide");
  };
  await read(PRESENT);
  return {
    async afterUpgrade(_, rest) {
      if (rest.length === 0) await read(released);
    },
  };
}
