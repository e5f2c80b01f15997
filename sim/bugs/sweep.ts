import type { Subject } from "../outcome.ts";
import { SCENARIOS } from "../scenarios/index.ts";
import { ARCHIVE_BUGS } from "./archive-bugs.ts";
import type { Finder, Mistake, Trial } from "./bug.ts";
import { COMPACTION_BUGS } from "./compaction-bugs.ts";
import { BATCH_BUGS, CONSUMER_BUGS } from "./consumer-bugs.ts";
import { DELAY_BUGS } from "./delay-bugs.ts";
import { DELETION_BUGS } from "./deletion-bugs.ts";
import { DISK_BUGS } from "./disk-bugs.ts";
import { GREEDY_BUGS } from "./greedy-bugs.ts";
import { JOB_BUGS } from "./job-bugs.ts";
import { QUEUE_BUGS } from "./queue-bugs.ts";
import { brokenRule } from "./rule.ts";
import { SERVER_BUGS } from "./server-bugs.ts";
import { SLOW_BUGS } from "./slow-bugs.ts";
import { TIERING_BUGS } from "./tiering-bugs.ts";
import { TRANSACTION_BUGS } from "./transaction-bugs.ts";
import { UPGRADE_BUGS } from "./upgrade-bugs.ts";
import { YEARS_BUGS } from "./years-bugs.ts";
import { passesUnchanged, plant } from "./workshop.ts";

/** A finder, and the effort of its search. */
export interface Found {
  readonly finder: Finder;
  readonly runs: number;
  readonly cpuSeconds: number;
}

/** Scenarios run after this time: a bug that a seed finds quickly is recorded with that seed. */
const SCRIPTS_AFTER_SECONDS = 10;

/** The subjects with scripts of their own. Their bugs do not depend on the number of replicas. */
const SCRIPT_PREFIXES: Partial<Record<Subject, string>> = {
  archive: "archive-",
  transactions: "transaction-",
  compaction: "compaction-",
  tiering: "tiering-",
  years: "years-",
  queues: "queues-",
  jobs: "jobs-",
  deletions: "deletions-",
};

/** The smallest subject that runs the mistake, and the simulated minutes of each seed. */
function stageOf(bug: Mistake): { readonly subject: Subject; readonly minutes: number } {
  // Servers cost several times as much as replicas, and reach more states in a short time.
  if (SERVER_BUGS.includes(bug)) return { subject: "cluster", minutes: 0.4 };
  if (DISK_BUGS.includes(bug)) return { subject: "replica", minutes: 0.3 };
  if (SLOW_BUGS.includes(bug)) return { subject: "slow", minutes: 0.1 };
  if (GREEDY_BUGS.includes(bug)) return { subject: "greedy", minutes: 0.3 };
  if (UPGRADE_BUGS.includes(bug)) return { subject: "upgrades", minutes: 0.4 };
  if (BATCH_BUGS.includes(bug)) return { subject: "batches", minutes: 0.2 };
  if (CONSUMER_BUGS.includes(bug)) return { subject: "consumers", minutes: 0.5 };
  if (DELAY_BUGS.includes(bug)) return { subject: "delays", minutes: 0.2 };
  if (ARCHIVE_BUGS.includes(bug)) return { subject: "archive", minutes: 0.25 };
  if (TRANSACTION_BUGS.includes(bug)) return { subject: "transactions", minutes: 0.1 };
  if (COMPACTION_BUGS.includes(bug)) return { subject: "compaction", minutes: 0.07 };
  if (TIERING_BUGS.includes(bug)) return { subject: "tiering", minutes: 0.03 };
  if (QUEUE_BUGS.includes(bug)) return { subject: "queues", minutes: 0.1 };
  if (JOB_BUGS.includes(bug)) return { subject: "jobs", minutes: 0.5 };
  if (DELETION_BUGS.includes(bug)) return { subject: "deletions", minutes: 0.2 };
  if (YEARS_BUGS.includes(bug)) return { subject: "years", minutes: 0.05 };
  if (bug.file.includes("/core/modern/")) return { subject: "modern-groups", minutes: 1 };
  if (bug.file.startsWith("src/groups/kafka/core")) return { subject: "groups", minutes: 1 };
  return { subject: bug.file.startsWith("src/cluster/raft") ? "core" : "replica", minutes: 1 };
}

/**
 * Searches for a bug without its recorded finder: some seeds, then all scripts, then further seeds.
 * Without `wantedRule`, any rule counts.
 */
export async function sweep(
  bug: Mistake,
  cpuSecondsMax: number,
  wantedRule?: string,
): Promise<Found | undefined> {
  const stage = stageOf(bug);
  const simulator = await plant(bug);
  const started = process.cpuUsage();
  const spent = (): number => {
    const { user, system } = process.cpuUsage(started);
    return (user + system) / 1e6;
  };
  const prefix = SCRIPT_PREFIXES[stage.subject];
  let runs = 0;
  const attempt = async (trial: Trial): Promise<Found | undefined> => {
    runs += 1;
    const rule = brokenRule(await simulator.play(trial));
    if (rule === undefined || rule !== (wantedRule ?? rule)) return undefined;
    const found = { finder: { rule, ...trial }, runs, cpuSeconds: spent() };
    return (await passesUnchanged(trial)) ? found : undefined;
  };
  const byScripts = async (): Promise<Found | undefined> => {
    for (const name of Object.keys(SCENARIOS)) {
      if (/^(archive|transaction|compaction|tiering|years)-/.exec(name)?.[0] !== prefix) continue;
      const found = await attempt({ by: "scenario", name });
      if (found !== undefined) return found;
    }
    return undefined;
  };
  // A seed of `years` takes as long as most of its scripts together.
  const scriptsAfterSeconds = stage.subject === "years" ? 0 : SCRIPTS_AFTER_SECONDS;
  let arePlayed = false;
  for (let seed = 1; spent() < cpuSecondsMax; seed++) {
    if (!arePlayed && spent() >= scriptsAfterSeconds) {
      arePlayed = true;
      const found = await byScripts();
      if (found !== undefined) return found;
    }
    for (const replicas of prefix === undefined ? [3, 5] : [3]) {
      const found = await attempt({ by: "sim", ...stage, seed, replicas });
      if (found !== undefined) return found;
    }
  }
  return arePlayed ? undefined : await byScripts();
}
