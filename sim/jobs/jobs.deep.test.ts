import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { loaderWith } from "../bugs/loader.ts";
import { ROOT } from "../bugs/substitution.ts";
import type * as simulator from "../run.ts";
import { assertClean } from "../storm-seeds.ts";
import { transitionsIn, watchedSource } from "./transition-watch.ts";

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
  ...["active", "renewal", "expiry"].map((name) => `cancel.${name}`),
  ...["delayed", "waiting", "active", "retrying"].map((name) => `replace.${name}`),
  "tenants.fair",
  "tenants.atLimit",
  "lookedUpResults",
  "waitingResults",
  "totals",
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
  "fullTables",
  "expiries",
  ...["queue", "hidden", "deleted"].map((name) => `owner.${name}`),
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
const TRANSITIONS_FILE = join(ROOT, "src/groups/consumers/core/table/transitions.ts");
const TARGET_STATES = [
  ...["retrying", "postponed"].map((state) => `hold.${state}`),
  ...["finished", "cancelled", "deleted", "skipped", "discarded"].map((state) => `end.${state}`),
];
/** These store a record, which a full disk rejects. */
const NEED_ROOM = ["append", "delay", "storeCopy", "storeOutcome", "divertEarly"];
/** Only schedules and the migration need these, and the storms have neither. */
const UNREACHED = ["appendForTenant", "endUndated"];
/** Few storms reach `copy.skipped` (about one in 50) or `onFullDisk.end.discarded`, so such seeds come first. */
const SEEDS = [91, 52, ...Array.from({ length: 38 }, (_, at) => 3 + at)];

test("the storms of jobs reach every rare state, and every transition with and without room on the disk", async (t) => {
  const source = readFileSync(TRANSITIONS_FILE, "utf8");
  const watch = "../../../../../sim/jobs/transition-watch.ts";
  const load = loaderWith(new Map([[TRANSITIONS_FILE, watchedSource(source, watch)]]));
  const { run } = load(join(ROOT, "sim/run.ts")) as typeof simulator;
  const transitions = [...transitionsIn(source), ...TARGET_STATES].filter(
    (name) => !UNREACHED.includes(name),
  );
  let missing = [
    ...RARE_STATES,
    ...transitions.map((name) => `transition.${name}`),
    ...transitions.filter((name) => !NEED_ROOM.includes(name)).map((name) => `onFullDisk.${name}`),
  ];
  for (const seed of SEEDS) {
    if (missing.length === 0) break;
    const result = await run({ subject: "jobs", seed, replicas: 3, minutes: 0.5 });
    await t.test(`seed ${seed}`, () => assertClean(result));
    missing = missing.filter((name) => !(name in (result.counts ?? {})));
    t.diagnostic(`missing after seed ${seed}: ${missing.join(", ")}`);
  }
  assert.deepEqual(missing, []);
});
