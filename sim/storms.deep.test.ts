import { test } from "node:test";
import { SUBJECTS } from "./run.ts";
import { assertStorms } from "./storm-seeds.ts";

/**
 * A whole replica takes ten times as long as its core, and servers twice as long as that. `npm run sweep`
 * runs more seeds.
 */
const SEEDS = {
  core: 20,
  replica: 16,
  cluster: 8,
  slow: 4,
  greedy: 2,
  upgrades: 6,
  groups: 20,
  "modern-groups": 20,
  consumers: 10,
  batches: 6,
  delays: 10,
  archive: 6,
  transactions: 8,
  compaction: 8,
  tiering: 2,
  years: 2,
  queues: 4,
  jobs: 2,
  deletions: 4,
} as const;

for (const subject of SUBJECTS) {
  const seeds = SEEDS[subject];
  test(`storms, ${subject}: ${seeds} seeds run without a violation`, () =>
    assertStorms(subject, seeds));
}
