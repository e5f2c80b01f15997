import type { Violation } from "./checkers/index.ts";

/**
 * What is simulated: the Raft core on simulated disks, a replica with its log, whole servers, also
 * on slow disks and links, with a greedy writer or with older releases, the coordinator of Kafka's groups, consumers
 * with their leases, replicas with their archive, with Kafka's transactions, with compacted topics, with cold segments,
 * or with merges.
 */
export type Subject =
  | "core"
  | "replica"
  | "cluster"
  | "slow"
  | "greedy"
  | "upgrades"
  | "groups"
  | "modern-groups"
  | "consumers"
  | "batches"
  | "delays"
  | "queues"
  | "jobs"
  | "deletions"
  | "archive"
  | "transactions"
  | "compaction"
  | "tiering"
  | "years";

/** The default of `RunOptions.minutes`. */
export const DEFAULT_MINUTES = 1;

export interface RunOptions {
  readonly seed: number;
  readonly subject: Subject;
  readonly replicas: number;
  /** The duration of the storm in simulated time. */
  readonly minutes: number;
  /** Whether the real log sorts its segments; if absent, it does in half of the seeds. */
  readonly sorts?: boolean;
  /**
   * The event loop runs after every event; if absent, the seed decides. Does not change the
   * transcript.
   */
  readonly isStrict?: boolean;
}

export interface RunResult {
  readonly simulatedMs: number;
  readonly violations: readonly Violation[];
  /** A hash over all events. */
  readonly transcript: string;
  /** The last events, if a rule was violated. */
  readonly lastEvents: readonly string[];
  readonly events: number;
  /** Of the subject `groups`: commits of offsets. Of `consumers`: calls of workers. Of `transactions`: those. */
  readonly appends: number;
  readonly acknowledged: number;
  /** Acknowledged records in topics besides `default`; 0 in runs without topics. */
  readonly topicRecords: number;
  readonly leaders: number;
  /** Further totals of the subject, by name. */
  readonly counts?: Readonly<Record<string, number>>;
}

/** A violation for an error that was thrown. */
export function violationOf(error: unknown): Violation {
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { rule: "assertion", message };
}
