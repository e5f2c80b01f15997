import assert from "node:assert/strict";
import { test } from "node:test";
import { run } from "../run.ts";
import { assertClean } from "../storm-seeds.ts";

/** Names in `RunResult.counts`. Many depend on the seed's choices, so `required-events.ts` cannot demand them. */
const RARE_STATES = [
  "skipsAcrossPartitions",
  ...["plain", "inRounds", "lostLeaders", "failedWrites"].map((name) => `combined.${name}`),
  "deletedJobs",
  "jobsInCopies",
  "discardedLetters",
  "expiredLetters",
  "assignments.classic",
  "assignments.modern",
  "holdsWithoutCommit",
  "electionsWithoutCommit",
  "replacedJobs",
  "finishedAfterRestores",
  "stalls.backlog",
  "stalls.disk",
  "stallsAboveReserve",
  "reserveUsedUp.outputs",
  "reserveUsedUp.deadLetters",
];
const SEEDS_MAX = 30;
/** Later seeds run longer, because a short storm often has none of the operator's rarest commands. */
const SHORT_SEEDS = 10;

test("the storms of queues reach every rare state", async (t) => {
  let missing = RARE_STATES;
  for (let seed = 1; seed <= SEEDS_MAX && missing.length > 0; seed++) {
    const minutes = seed <= SHORT_SEEDS ? 0.15 : 1;
    const result = await run({ subject: "queues", seed, replicas: 3, minutes });
    assertClean(result);
    missing = missing.filter((name) => result.counts?.[name] === undefined);
    t.diagnostic(`missing after seed ${seed}: ${missing.join(", ")}`);
  }
  assert.deepEqual(missing, []);
});
