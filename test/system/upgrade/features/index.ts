import { PACK_MERGE_FLAGS } from "../../../fixtures/level-6.ts";
import { SORT_FLAGS } from "../../../fixtures/level-7.ts";
import { COMPACTION_FLAGS } from "../../support/compaction.ts";
import { backups } from "./backups.ts";
import { compaction } from "./compaction.ts";
import { consumers } from "./consumers.ts";
import { delays } from "./delays.ts";
import type { Feature } from "./feature.ts";
import { FOLLOWER_READ_FLAGS, followerReads } from "./follower-reads.ts";
import { jobLives } from "./job-lives.ts";
import { jobQueues } from "./job-queues.ts";
import { keptJobs } from "./kept-jobs.ts";
import { merges } from "./merges.ts";
import { queues } from "./queues.ts";
import { restores } from "./restores.ts";
import { schemas } from "./schemas.ts";
import { skippedErasures } from "./skipped-erasures.ts";
import { sorting } from "./sorting.ts";
import { tiering, TIERING_FLAGS } from "./tiering.ts";
import { transactionReads } from "./transaction-reads.ts";
import { transactions } from "./transactions.ts";
import { wideReads } from "./wide-reads.ts";
import { workers } from "./workers.ts";

/**
 * One run of `rollback.ts`. `tiering` and `sorting` need different sizes of segments, so there are two runs. Tokens need
 * TLS and credentials on every client of a cluster, so they are in `upgrade-tokens.system.ts`.
 */
export interface Run {
  /** In the order in which they start and are checked. */
  readonly features: readonly Feature[];
  /** The flags of all servers. */
  readonly flags: readonly string[];
  /** The members of the Kafka group use `group.protocol=consumer`. */
  readonly isModern: boolean;
}

const IN_BOTH = [consumers, transactions, compaction, delays, schemas];

export const SORTED_RUN: Run = {
  features: [
    ...IN_BOTH,
    skippedErasures,
    keptJobs,
    jobQueues,
    queues,
    followerReads,
    backups,
    restores,
    sorting,
  ],
  flags: [...COMPACTION_FLAGS, ...FOLLOWER_READ_FLAGS, ...SORT_FLAGS],
  isModern: false,
};

export const TIERED_RUN: Run = {
  features: [wideReads, transactionReads, workers, ...IN_BOTH, jobLives, merges, tiering, restores],
  flags: [...COMPACTION_FLAGS, ...PACK_MERGE_FLAGS, ...TIERING_FLAGS],
  isModern: true,
};
