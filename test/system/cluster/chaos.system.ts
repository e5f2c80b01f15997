/** A short chaos run with three real servers, and all features at work. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../chaos/run.ts";
import { makeFolder } from "../../support/program.ts";

/** Few kinds, so that each has its turn. */
const FAULTS = [
  ...["kill", "pause", "partition", "worker-kill", "worker-long-pause"],
  ...["upgrade", "finalize", "replace", "far-behind"],
];
/** About twice the usual duration. */
const LATE_MS = 300_000;

test("all features answer correctly while servers are killed, paused, upgraded and replaced", async (t) => {
  const folder = join(makeFolder(t), "chaos");
  const options = { seed: 7, minutes: 0.75, replicas: 3, only: FAULTS, isBusy: true, folder };
  // The runner kills a test that takes too long, so a late run prints its progress as it goes.
  const lines: string[] = [];
  let progress = (line: string): void => void lines.push(line);
  const late = setTimeout(() => {
    progress = (line) => void process.stderr.write(`chaos: ${line}\n`);
    lines.forEach(progress);
  }, LATE_MS);
  t.after(() => clearTimeout(late));
  const outcome = await run({ ...options, progress: (line) => progress(line) });
  const { figures, faultCounts, violations, wires, command } = outcome;
  t.diagnostic(
    `${figures.acknowledged} acknowledged, ${figures.unknown} unknown, ${figures.leaderChanges} ` +
      `changes of the leader, ${JSON.stringify(faultCounts)} in ${figures.stormSeconds} s, over ${wires}`,
  );
  assert.deepEqual(violations, [], `again: ${command}`);
});
