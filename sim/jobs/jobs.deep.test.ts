import assert from "node:assert/strict";
import { test } from "node:test";
import { run } from "../run.ts";
import { assertClean } from "../storm-seeds.ts";

/** Names in `RunResult.counts`, most of them from `rare-states.ts`. One run does not reach them all. */
const RARE_STATES = [
  ...["waiting", "active", "retrying", "finished", "dead", "cancelled", "unknown"].map(
    (name) => `state.${name}`,
  ),
  ...["race", "delay", "copy", "redrive", "earlierJob", "deletedJob"].map(
    (name) => `heldBy.${name}`,
  ),
  ...["race", "finished", "dead", "cancelled", "skipped", "deleted", "erased", "ownerAlone"].map(
    (name) => `freedBy.${name}`,
  ),
  ...["delayed", "waiting", "retrying", "redriven"].map((name) => `cancel.${name}`),
  "activeNotCancelled",
  "retry.retrying",
  "retry.dead",
  "retry.postponed",
  "pendingById",
  "tryCancel.delayed",
  "reschedule.delayed",
  ...["waiting", "delayed", "retrying", "dead", "leaderLost", "interrupted"].map(
    (name) => `cancelJobs.${name}`,
  ),
  ...["waiting", "delayed", "active", "retrying", "dead"].map((name) => `counted.${name}`),
  ...["waiting", "active", "retrying", "dead", "finished"].map((name) => `listed.${name}`),
  ...["delayed", "waiting", "redriven", "dead", "finished", "copy"].map((name) => `record.${name}`),
  ...["plain", "inRounds", "lostLeaders", "failedWrites"].map((name) => `combined.${name}`),
  "deadByIdWithoutRecord",
  "deadByIdAfterRestore",
  "idsTakeTurns",
  "redrivenWaits",
  "passedCopies",
  ...["leased", "erased", "skipped", "dead"].map((name) => `copy.${name}`),
  "reason.deleted",
  "reason.skipped",
  "deadWithoutLetter",
  "evictedById",
  "resetRedriven",
  "redrivenKeepsPlaceAfterRedrive",
  "turns.toDue",
  "turns.toWaiting",
  "lookupsAfterFailedRead",
  "fetchingLeaders",
  "fullDisks",
  "retriesAfterEnd",
  "retriesAfterReuse",
  "receiptsAfterReuse",
  "deduplicated",
  "resetCancelled",
  "redrives",
  "deletedEnded",
  "erasedDelayed",
  "overtakes",
  "redrivenOvertakes",
  "keysAtTwoPriorities",
  "uncertainSteps",
  "lostDelayedJobs",
  "replacedJobs",
];
const SEEDS_MAX = 40;

test("the storms of jobs reach every rare state", async (t) => {
  let missing = RARE_STATES;
  for (let seed = 3; seed <= SEEDS_MAX && missing.length > 0; seed++) {
    const result = await run({ subject: "jobs", seed, replicas: 3, minutes: 0.5 });
    assertClean(result);
    missing = missing.filter((name) => !(name in (result.counts ?? {})));
    t.diagnostic(`missing after seed ${seed}: ${missing.join(", ")}`);
  }
  assert.deepEqual(missing, []);
});
