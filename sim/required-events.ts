/** V2: a storm that passes proves nothing about events that never happened in it. */
import { DEFAULT_MINUTES, type RunOptions, type RunResult, type Subject } from "./outcome.ts";
import { EVENTS_OF_HISTORY, historyOf } from "./upgrades/history.ts";

const DISK_EVENTS = ["overtakenCalls", "gracefulStops", "finalRestarts"] as const;
const STORAGE_EVENTS = [...DISK_EVENTS, "failedCalls", "truncations", "repairs"] as const;

/** Names in `RunResult.counts`. Each subject also needs acknowledged requests and a leader change. */
const REQUIRED: Readonly<Record<Subject, readonly string[]>> = {
  core: ["finalRestarts"],
  replica: STORAGE_EVENTS,
  cluster: STORAGE_EVENTS,
  slow: [...DISK_EVENTS, "spells"],
  greedy: ["finalRestarts", "backfills", "joins", "interruptedBackfills"],
  upgrades: ["finalRestarts"],
  groups: ["assignments"],
  "modern-groups": ["assignments"],
  consumers: ["deliveries"],
  batches: ["deliveries"],
  delays: ["released"],
  archive: [...STORAGE_EVENTS, "claims", "restores"],
  transactions: [...STORAGE_EVENTS, "commits", "aborts", "reads"],
  compaction: [...STORAGE_EVENTS, "switches", "droppedReplaced", "readsOfCopies"],
  tiering: [...STORAGE_EVENTS, "coldSegments"],
  years: [...STORAGE_EVENTS, "merges", "pieces", "forgottenRanges"],
  jobs: [
    ...STORAGE_EVENTS,
    "duplicates",
    "releases",
    "cancel.waiting",
    "overtakes",
    "deadById",
    "redrivenWaits",
    "counted.waiting",
    "cancelJobs.waiting",
    "cancelJobs.leaderLost",
    "fullDisks",
    "combined.plain",
    "combined.inRounds",
  ],
  deletions: [
    ...STORAGE_EVENTS,
    "deleted.queues",
    "deleted.deadTopics",
    "deleted.groups",
    "outcomes.reject",
    "outcomes.fail",
    "schedules",
    "redrives",
  ],
  queues: [
    ...STORAGE_EVENTS,
    "removals.age",
    "removals.size",
    "removals.total",
    "resets",
    "newGroups",
    "transactions",
    "restores",
    "deadLetters",
    "skips",
    "holdsWithoutCommit",
    "replacedJobs",
    "finishedAfterRestores",
    "stalls.backlog",
    "stalls.disk",
    "combined.plain",
  ],
};

const LENGTH_FACTOR_MAX = 4;
/** Fewer replicas cannot elect a leader without the old one, and must not be damaged. */
const REPLICAS_MIN = 3;

/**
 * Runs a storm. If it has at least the default length and lacks a required event, it runs again for twice as long:
 * an unlucky seed then has the event, but a broken workload or fault does not.
 */
export async function withRequiredEvents(
  options: RunOptions,
  runOnce: (options: RunOptions) => Promise<RunResult>,
): Promise<RunResult> {
  let result = await runOnce(options);
  if (options.minutes < DEFAULT_MINUTES || options.replicas < REPLICAS_MIN) return result;
  const isLacking = (): boolean =>
    result.violations.length === 0 && missingEvents(options, result).length > 0;
  for (let factor = 2; factor <= LENGTH_FACTOR_MAX && isLacking(); factor *= 2) {
    const longer = await runOnce({ ...options, minutes: factor * options.minutes });
    result = { ...longer, counts: { ...longer.counts, extendedStorms: 1 } };
  }
  if (!isLacking()) return result;
  const message = `these events never happened: ${missingEvents(options, result).join(", ")}`;
  return { ...result, violations: [{ rule: "V2", message }] };
}

function missingEvents(
  { subject, seed }: RunOptions,
  { counts, acknowledged, leaders }: RunResult,
): string[] {
  const common = { acknowledged, leaderChanges: leaders - 1 };
  const totals: Readonly<Record<string, number>> = { ...counts, ...common };
  const ofSeed = subject === "upgrades" ? EVENTS_OF_HISTORY[historyOf(seed)] : [];
  return [...Object.keys(common), ...REQUIRED[subject], ...ofSeed].filter(
    (name) => (totals[name] ?? 0) <= 0,
  );
}
