import { PACK_MERGE_FLAGS } from "../../../fixtures/level-6.ts";
import { SORT_FLAGS } from "../../../fixtures/level-7.ts";
import { COMPACTION_FLAGS } from "../../support/compaction.ts";
import type { Release } from "../upgrade.ts";
import { backups } from "./backups.ts";
import { compaction } from "./compaction.ts";
import { consumers } from "./consumers.ts";
import { delays } from "./delays.ts";
import { earlyCompaction } from "./early-compaction.ts";
import { earlyConsumers } from "./early-consumers.ts";
import { earlyJobIds } from "./early-job-ids.ts";
import { earlyModernGroups } from "./early-modern-groups.ts";
import { earlySchemas } from "./early-schemas.ts";
import type { Feature } from "./feature.ts";
import { FOLLOWER_READ_FLAGS, followerReads } from "./follower-reads.ts";
import { jobLives } from "./job-lives.ts";
import { jobQueues } from "./job-queues.ts";
import { keptJobs } from "./kept-jobs.ts";
import { largeGzipRecords } from "./large-gzip-records.ts";
import { merges } from "./merges.ts";
import { queues } from "./queues.ts";
import { restores } from "./restores.ts";
import { schemas } from "./schemas.ts";
import { skippedErasures } from "./skipped-erasures.ts";
import { COLD_SORTED_FLAGS, sorting } from "./sorting.ts";
import { tiering, TIERING_FLAGS } from "./tiering.ts";
import { earlyTransactions, transactionReads } from "./transaction-reads.ts";
import { transactions } from "./transactions.ts";
import { wideReads } from "./wide-reads.ts";
import { workers } from "./workers.ts";

export interface Row {
  readonly feature: Feature;
  /** The releases whose runs have the feature. */
  readonly from: readonly Release[];
  /** The flags of all servers. */
  readonly flags?: readonly string[];
  /** The flags of the servers of this version. */
  readonly upgradedFlags?: readonly string[];
  /** The flags that `afterRollback` has given the servers. A run that is finalized keeps them. */
  readonly laterFlags?: readonly string[];
  /** The servers write the archive of the scene. */
  readonly isArchived?: boolean;
}

/** In the runs of these releases, the members of the Kafka group use `group.protocol=consumer`. */
export const MODERN_GROUPS: readonly Release[] = ["0.4.0", "0.5.0"];

/** The runs of these releases continue after the rollback, until the upgrade is finalized. See `finalization.ts`. */
export const FINALIZED: readonly Release[] = ["0.8.0"];

/**
 * In the order in which they start and are checked. An `early` feature is one that the release lacks. `tiering` and
 * `sorting` need different sizes of segments, so no run has both. Tokens need TLS and credentials on every
 * client of a cluster, so they are in `upgrade-tokens.system.ts`.
 */
export const FEATURES: readonly Row[] = [
  { feature: earlyConsumers, from: ["0.2.0"] },
  { feature: earlyTransactions, from: ["0.2.0"] },
  // With these flags, this version would soon compact the old topic, if it did so without a request.
  { feature: earlyCompaction, from: ["0.2.0"], upgradedFlags: COMPACTION_FLAGS },
  { feature: earlySchemas, from: ["0.3.0"] },
  { feature: earlyModernGroups, from: ["0.3.0"] },
  { feature: wideReads, from: ["0.3.0"] },
  { feature: transactionReads, from: ["0.3.0"] },
  { feature: workers, from: ["0.3.0"] },
  { feature: consumers, from: ["0.3.0", "0.4.0", "0.5.0", "0.8.0", "0.9.0"] },
  { feature: transactions, from: ["0.3.0", "0.4.0", "0.5.0", "0.8.0", "0.9.0"] },
  {
    feature: compaction,
    from: ["0.3.0", "0.4.0", "0.5.0", "0.8.0", "0.9.0"],
    flags: COMPACTION_FLAGS,
  },
  { feature: delays, from: ["0.4.0", "0.8.0", "0.9.0"] },
  // A delay would raise the log to level 8. For 0.4.0, `upgradeAndGoBack` holds a lower level anyway.
  { feature: delays, from: ["0.5.0"], upgradedFlags: ["--feature-level-max", "7"] },
  { feature: schemas, from: ["0.4.0", "0.5.0", "0.8.0", "0.9.0"] },
  { feature: merges, from: ["0.5.0"], flags: PACK_MERGE_FLAGS, isArchived: true },
  { feature: tiering, from: ["0.4.0", "0.5.0"], flags: TIERING_FLAGS, isArchived: true },
  { feature: skippedErasures, from: ["0.6.0", "0.8.0", "0.9.0"] },
  { feature: keptJobs, from: ["0.7.0", "0.8.0", "0.9.0"] },
  { feature: jobQueues, from: ["0.8.0", "0.9.0"] },
  { feature: jobLives, from: ["0.8.0"] },
  { feature: queues, from: ["0.9.0"] },
  { feature: followerReads, from: ["0.8.0", "0.9.0"], flags: FOLLOWER_READ_FLAGS },
  { feature: backups, from: ["0.8.0", "0.9.0"] },
  {
    feature: restores,
    from: ["0.3.0", "0.4.0", "0.5.0", "0.7.0", "0.8.0", "0.9.0"],
    isArchived: true,
  },
  {
    feature: sorting,
    from: ["0.7.0", "0.8.0", "0.9.0"],
    flags: SORT_FLAGS,
    laterFlags: COLD_SORTED_FLAGS,
    isArchived: true,
  },
  { feature: largeGzipRecords, from: ["0.7.0"] },
  { feature: earlyJobIds, from: ["0.7.0"] },
];
