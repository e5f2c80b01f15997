import type { Changes } from "./bugs/loader.ts";
import { runCore } from "./core/run.ts";
import { runModernGroups } from "./groups/modern-run.ts";
import { runGroups } from "./groups/run.ts";
import type { RunOptions, RunResult, Subject } from "./outcome.ts";
import { runReplica } from "./replica/run.ts";
import { withRequiredEvents } from "./required-events.ts";

export type { RunOptions, RunResult, Subject } from "./outcome.ts";

export const SUBJECTS: readonly Subject[] = [
  "core",
  "replica",
  "cluster",
  "slow",
  "greedy",
  "upgrades",
  "groups",
  "modern-groups",
  "consumers",
  "batches",
  "delays",
  "archive",
  "transactions",
  "compaction",
  "tiering",
  "years",
  "queues",
  "jobs",
  "deletions",
];

/** The others run above a model of the log. */
export const SUBJECTS_WITH_LOG: readonly Subject[] = [
  "replica",
  "cluster",
  "slow",
  "greedy",
  "upgrades",
  "archive",
  "transactions",
  "compaction",
  "tiering",
  "years",
  "queues",
  "jobs",
  "deletions",
];

/** Runs one seed. `planted` has the changes with which this file was loaded, for the subject that loads the source again. */
export function run(options: RunOptions, planted?: Changes): Promise<RunResult> {
  return withRequiredEvents(options, (each) => runOnce(each, planted));
}

async function runOnce(options: RunOptions, planted: Changes | undefined): Promise<RunResult> {
  switch (options.subject) {
    case "core":
      return runCore(options);
    case "replica":
      return runReplica(options);
    case "cluster": {
      // Loaded on demand: most runs do not need whole servers.
      const { runCluster } = await import("./cluster/index.ts");
      return runCluster(options);
    }
    case "slow": {
      const { runSlow } = await import("./slow/run.ts");
      return runSlow(options);
    }
    case "greedy": {
      const { runGreedy } = await import("./greedy/run.ts");
      return runGreedy(options);
    }
    case "upgrades": {
      const { withLaterLevels } = await import("./upgrades/later-levels.ts");
      return withLaterLevels(planted).runUpgrades(options);
    }
    case "groups":
      return runGroups(options);
    case "modern-groups":
      return runModernGroups(options);
    case "batches":
    case "consumers": {
      const { runConsumers } = await import("./consumers/run.ts");
      return runConsumers(options);
    }
    case "delays": {
      const { runDelays } = await import("./delays/run.ts");
      return runDelays(options);
    }
    case "archive": {
      const { runArchive } = await import("./archive/run.ts");
      return runArchive(options);
    }
    case "transactions": {
      const { runTransactions } = await import("./transactions/run.ts");
      return runTransactions(options);
    }
    case "compaction": {
      const { runCompaction } = await import("./compaction/run.ts");
      return runCompaction(options);
    }
    case "tiering": {
      const { runTiering } = await import("./tiering/run.ts");
      return runTiering(options);
    }
    case "queues": {
      const { runQueues } = await import("./queues/run.ts");
      return runQueues(options);
    }
    case "jobs": {
      const { runJobs } = await import("./jobs/run.ts");
      return runJobs(options);
    }
    case "deletions": {
      const { runDeletions } = await import("./deletions/run.ts");
      return runDeletions(options);
    }
    case "years": {
      const { runYears } = await import("./years/run.ts");
      return runYears(options);
    }
  }
}
