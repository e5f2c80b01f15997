/** A short chaos run with three real servers, and all features at work. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../chaos/run.ts";
import { makeFolder } from "../../support/program.ts";

/** Few kinds, so that each has its turn. */
const FAULTS = [
  ...["kill", "pause", "partition", "worker-kill", "worker-long-pause"],
  ...["upgrade", "replace", "far-behind"],
];

test("all features answer correctly while servers are killed, paused, upgraded and replaced", async (t) => {
  const folder = join(makeFolder(t), "chaos");
  const options = { seed: 7, minutes: 0.75, replicas: 3, only: FAULTS, isBusy: true, folder };
  const { figures, faultCounts, violations, wires, command } = await run(options);
  t.diagnostic(
    `${figures.acknowledged} acknowledged, ${figures.unknown} unknown, ${figures.leaderChanges} ` +
      `changes of the leader, ${JSON.stringify(faultCounts)} in ${figures.stormSeconds} s, over ${wires}`,
  );
  assert.deepEqual(violations, [], `again: ${command}`);
});
