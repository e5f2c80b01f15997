import { answers } from "./answers.ts";
import { appends } from "./appends.ts";
import { archive } from "./archive.ts";
import { compaction } from "./compaction.ts";
import { consumers } from "./consumers.ts";
import { delays } from "./delays.ts";
import { erasure } from "./erasure.ts";
import type { Feature } from "./feature.ts";
import { followerReads } from "./follower-reads.ts";
import { freshness } from "./freshness.ts";
import { jobIds } from "./job-ids.ts";
import { kafkaGroups } from "./kafka-groups.ts";
import { largeRecords } from "./large-records.ts";
import { merges } from "./merges.ts";
import { modernGroups } from "./modern-groups.ts";
import { payments } from "./payments.ts";
import { queues } from "./queues.ts";
import { quotas } from "./quotas.ts";
import { schemas } from "./schemas.ts";
import { tenants } from "./tenants.ts";
import { tiering } from "./tiering.ts";
import { transactions } from "./transactions.ts";

/**
 * In the order in which they start and are judged. `archive` needs a log that no longer changes, and
 * `appends` stops the servers to read their files, so new features go before these two.
 */
export const FEATURES: readonly Feature[] = [
  payments,
  transactions,
  kafkaGroups,
  modernGroups,
  consumers,
  delays,
  jobIds,
  queues,
  tenants,
  quotas,
  erasure,
  compaction,
  schemas,
  answers,
  freshness,
  followerReads,
  largeRecords,
  merges,
  tiering,
  archive,
  appends,
];
