import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_TARGET } from "../../src/base/index.ts";
import { Cluster } from "./cluster.ts";

test("a replica retries a deletion that its disk has rejected", async () => {
  await using cluster = await Cluster.start();
  const leader = await cluster.leader();
  const { disk, opened: log } = leader;
  await cluster.append(leader, "a");
  await cluster.wait(log.repairs.endSegment());
  for (const value of ["b", "c"]) await cluster.append(leader, value);
  const fault = disk.inject({ kind: "unlink", path: /\.log$/ }, { error: "ENOSPC" });
  await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 2));
  await cluster.run(30_000);
  assert.deepEqual([fault.hits, log.entries.segmentCount, leader.failure], [1, 1, undefined]);
});
