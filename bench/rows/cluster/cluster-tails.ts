import { AgentCluster } from "../../support/cluster.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { followedByMany } from "../../support/tails.ts";

/** The same on the leader of three replicas, which also sends the records to its followers. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using cluster = await AgentCluster.start(context.directory);
  const server = await cluster.leader();
  const followed = { server, producedAt: cluster.address, title: "leader of three, " };
  return [await followedByMany(followed, context)];
}

export const row: Row = { run };
