import assert from "node:assert/strict";
import { run, type RunResult, type Subject } from "./run.ts";

/** The simulated duration of the storms in a test. */
export const MINUTES: Readonly<Record<Subject, number>> = {
  core: 0.5,
  replica: 0.2,
  cluster: 0.3,
  slow: 0.1,
  greedy: 0.1,
  upgrades: 0.3,
  groups: 0.5,
  "modern-groups": 0.5,
  consumers: 0.2,
  batches: 0.2,
  delays: 0.2,
  archive: 0.1,
  transactions: 0.07,
  compaction: 0.04,
  tiering: 0.03,
  years: 0.03,
  queues: 0.05,
  jobs: 0.1,
  deletions: 0.1,
};

/**
 * Runs the seeds from 1 on, with three and five replicas, and asserts that no rule was violated.
 */
export async function assertStorms(subject: Subject, seeds: number): Promise<void> {
  const total = { appends: 0, acknowledged: 0, leaders: 0 };
  for (let seed = 1; seed <= seeds; seed++) {
    const replicas = seed % 2 === 0 ? 3 : 5;
    const result = await run({ seed, subject, replicas, minutes: MINUTES[subject] });
    assertClean(result);
    total.appends += result.appends;
    total.acknowledged += result.acknowledged;
    total.leaders += result.leaders;
  }
  const { appends, acknowledged, leaders } = total;
  assert.ok(
    acknowledged > appends / 5,
    `only ${acknowledged} of ${appends} appends were acknowledged`,
  );
  assert.ok(leaders > seeds, `only ${leaders} leaders were elected`);
}

export function assertClean({ violations, lastEvents }: RunResult): void {
  assert.deepEqual(violations, [], lastEvents.join("\n"));
}
