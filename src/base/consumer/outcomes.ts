/** What the server and the clients agree on about how a job ends. */

/** The `reason` of a `LEASE_LOST` that rejects the renewal of a cancelled job. The worker still reports its return. */
export const JOB_CANCELLED = "job-cancelled";

/**
 * The JSON value of a record in the topic `outcomesTopicOf` a group. The record has the job's key, and the headers with
 * which a dead letter names its origin. Times are in milliseconds since 1970. Applications read this topic, so the
 * format must not change.
 */
export interface StoredOutcome {
  readonly state: "finished" | "dead" | "cancelled";
  readonly endedAt: number;
  /** Set instead of all other fields if the record stands for several jobs, or for one that could not be read. */
  readonly count?: number;
  /** Absent for a job without a `jobId`. Its position and `timestampMs` name it. */
  readonly id?: string;
  /** These three are absent for a job that was cancelled while it was delayed. */
  readonly partition?: number;
  readonly offset?: number;
  readonly timestampMs?: number;
  readonly tenant?: string;
  readonly addedAt?: number;
  readonly startedAt?: number;
  readonly attempts?: number;
  readonly errorMessage?: string;
  readonly result?: unknown;
}
