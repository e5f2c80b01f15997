/** Consumer groups in a cluster: any server answers the commands, and only the leader reports the lag. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { Agent } from "../../src/agent/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startCluster } from "../support/cluster.ts";
import { commitOffsets, ODD_NAME } from "../support/consumer-groups.ts";
import { bytes } from "../support/log-server.ts";

/** The lag of each group in the metrics of a server. */
async function lagsOf({ httpAddress = "" }: Agent): Promise<[group: string, lag: number][]> {
  const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
  const lines = text.matchAll(
    /^proglog_consumer_group_lag_records\{group="((?:[^"\\]|\\.)*)",topic="default"\} (\d+)$/gm,
  );
  const unescaped = (label: string): string =>
    label
      .replace(/\\(.)/g, (_, character) => (character === "n" ? "\n" : String(character)))
      .replaceAll("\\u001b", "\u001b");
  return Array.from(lines, ([, label = "", lag]) => [unescaped(label), Number(lag)]);
}

test("a follower forwards the commands about groups, and the lag moves with the leadership", async (t) => {
  const servers = await startCluster(t, 3, { settings: { kafkaPort: "auto" } });
  const leader = await servers.untilLed();
  const follower = servers.agents.find((agent) => agent !== leader) ?? assert.fail();
  for (let at = 0; at < 5; at++) await leader.commitLog.append({ value: bytes(`${at}`) }, {});
  const committed = { topic: "default", committed: [2] };
  await commitOffsets(leader.kafkaAddress ?? "", ODD_NAME, committed);

  await using cluster = new ClusterClient(follower.rpcAddress);
  const group = await cluster.ask("DescribeGroup", { group: ODD_NAME });
  assert.deepEqual([group.name, group.lagRecords], [ODD_NAME, 3]);
  const query = new URLSearchParams({ group: ODD_NAME }).toString();
  const url = `http://${follower.httpAddress ?? ""}/v1/groups/describe?${query}`;
  const { lag_records: lag } = (await (await fetch(url)).json()) as { lag_records: number };
  assert.equal(lag, 3);
  assert.deepEqual(await lagsOf(leader), [[ODD_NAME, 3]]);
  assert.deepEqual(await lagsOf(follower), []);

  await cluster.ask("TransferLeadership", { to: follower.membership.name });
  // The new leader answers when it has read the groups.
  const asked = { group: ODD_NAME, topic: "default", to: 4 };
  const { partitions } = await cluster.ask("ResetGroup", asked);
  assert.deepEqual(partitions, [{ partition: 0, oldOffset: 2, newOffset: 4 }]);
  assert.deepEqual(await lagsOf(follower), [[ODD_NAME, 1]]);
  assert.deepEqual(await lagsOf(leader), []);
});
