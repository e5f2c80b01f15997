/**
 * The simulator on the unchanged code: no rule may be violated, and a seed always gives the same
 * run.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { run, SUBJECTS, type RunResult } from "./run.ts";
import { assertStorms, MINUTES } from "./storm-seeds.ts";

/** A few seeds that run all of the code; `storms.deep.test.ts` runs more. */
const SEEDS = {
  core: 3,
  replica: 2,
  cluster: 6,
  slow: 1,
  greedy: 1,
  upgrades: 3,
  groups: 3,
  "modern-groups": 3,
  consumers: 3,
  batches: 2,
  delays: 3,
  archive: 2,
  transactions: 3,
  compaction: 2,
  tiering: 1,
  years: 1,
  queues: 1,
  jobs: 1,
  deletions: 1,
} as const;

for (const subject of SUBJECTS) {
  describe(`the simulator, ${subject}`, () => {
    const seeds = SEEDS[subject];
    test(`${seeds} seeds run without a violation`, () => assertStorms(subject, seeds));

    // Two runs of one seed, which differ only in how often the event loop runs.
    test("a seed always gives the same run, and different seeds give different runs", async () => {
      const of = (seed: number, isStrict: boolean): Promise<RunResult> =>
        run({ seed, subject, replicas: 5, minutes: MINUTES[subject], isStrict });
      const first = await of(9, true);
      const again = await of(9, false);
      const other = await of(8, false);
      assert.deepEqual(first, again);
      assert.notEqual(first.transcript, other.transcript);
    });
  });
}
