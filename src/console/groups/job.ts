/** A row of the job list, and its conversion from the four forms in which the server reports jobs. */
import { JOB_ID_HEADER, laneStateOf, type ListedJob, printable, PRIORITY_PARTITIONS } from "#base";
import {
  type GroupLane,
  type HttpRecord,
  type JobContents,
  type JobStatus,
  textOf,
} from "#clients/browser";
import { isDelayedJob } from "#clients/core";
import { formatCount } from "../kit/format.ts";
import * as limits from "../limits.ts";

export const STATE_NAMES = {
  waiting: "Waiting",
  delayed: "Delayed",
  active: "Active",
  retrying: "Retrying",
  dead: "Dead",
  finished: "Finished",
} as const;

export type ListedState = keyof typeof STATE_NAMES;

/** Previews, which are safe to display. */
export interface Content {
  readonly jobId: string | null;
  readonly key: string | null;
  readonly value: string | null;
}

export interface Job extends Content {
  /** Identifies the row. */
  readonly id: string;
  readonly state: ListedState | "cancelled" | "unknown";
  /** Where the group reads the job, which is its dead letter if it has one. Undefined while the job is delayed. */
  readonly stored: (Position & { readonly redriven: boolean }) | undefined;
  /** Where the job was appended, if that is known. */
  readonly origin: Position | undefined;
  /** The partition that decides the priority, if it is known. */
  readonly partition: number | undefined;
  /** Only a delayed job has one. */
  readonly receipt?: string | undefined;
  readonly attempts: number;
  readonly error: string;
  readonly progress?: string | undefined;
  readonly nextAttemptAtMs?: number | undefined;
  readonly timestampMs: number;
  /** Whether the record must be read, because its content is missing or may need a schema. */
  readonly needsRead: boolean;
  /** Set for the result of a lookup by id, which does not say whether the job is read from a dead letter. */
  readonly isLookup?: boolean;
}

interface Position {
  readonly partition: number;
  readonly offset: number;
}

type Parts = Pick<ListedJob, "key" | "value" | "headers">;

/** The beginning of a key or value as one line. */
function previewOf(bytes: Uint8Array | null): string | null {
  if (bytes === null) return null;
  const text = printable(textOf(bytes.subarray(0, limits.previewBytes)));
  return bytes.length > limits.previewBytes ? `${text}…` : text;
}

function headerOf({ headers }: Parts, name: string): Uint8Array | null {
  return headers.find(({ key }) => key === name)?.value ?? null;
}

export function contentOf(record: Parts): Content {
  const jobId = previewOf(headerOf(record, JOB_ID_HEADER));
  return { jobId, key: previewOf(record.key), value: previewOf(record.value) };
}

export function jobOfListing(listed: ListedJob, state: ListedState): Job {
  const { status, key, value, timestampMs, omitted = false } = listed;
  const { partition, offset, letterOffset, receipt, attempts = 0, error = "" } = status;
  const origin = status.noPosition === true ? undefined : { partition, offset };
  const stored =
    letterOffset === undefined
      ? origin && { ...origin, redriven: false }
      : { partition: 0, offset: letterOffset, redriven: true };
  return {
    id: JSON.stringify([stored, receipt, timestampMs]),
    jobId: status.jobId === undefined ? null : printable(status.jobId),
    key: previewOf(key),
    value: previewOf(value) ?? (omitted ? "The content is omitted from this list." : null),
    state,
    stored,
    origin,
    partition: stored === undefined ? partition : origin?.partition,
    receipt,
    attempts,
    error,
    progress: status.progress,
    nextAttemptAtMs: status.nextAttemptAtMs,
    timestampMs,
    // A reference to a registered schema begins with a zero byte.
    needsRead: key?.[0] === 0 || value?.[0] === 0,
  };
}

export function jobOfLookup(found: JobStatus & JobContents): Job {
  const { state, jobId, partition = 0, offset, letterOffset, receipt, priority, record } = found;
  const { key = null, value = null, timestampMs = 0 } = record ?? {};
  const status = {
    state,
    partition: priority === undefined ? partition : PRIORITY_PARTITIONS[priority],
    offset: offset ?? 0,
    noPosition: offset === undefined,
    ...(jobId !== undefined && { jobId }),
    ...(letterOffset !== undefined && { letterOffset }),
    ...(receipt !== undefined && { receipt }),
  };
  const job = jobOfListing({ status, key, value, headers: [], timestampMs }, "waiting");
  return {
    ...job,
    state: isDelayedJob(found) ? "delayed" : state,
    partition: offset === undefined && priority === undefined ? undefined : status.partition,
    attempts: found.attempts ?? 0,
    error: found.error ?? "",
    progress: found.progress === undefined ? undefined : JSON.stringify(found.progress),
    nextAttemptAtMs: found.nextAttemptAt?.getTime(),
    needsRead: job.needsRead || record === undefined,
    isLookup: true,
  };
}

export function isSameJob(a: Job, b: Job): boolean {
  if (a.origin === undefined) return a.receipt !== undefined && a.receipt === b.receipt;
  return a.origin.partition === b.origin?.partition && a.origin.offset === b.origin.offset;
}

export function jobOfLetter(letter: HttpRecord): Job {
  const number = (of: string): number =>
    Number(previewOf(headerOf(letter, `proglog-${of}`)) ?? Number.NaN);
  const partition = number("partition");
  const offset = number("offset");
  // Clients can append to the topic too, so a dead letter may lack these headers.
  const origin = Number.isNaN(partition + offset) ? undefined : { partition, offset };
  return {
    ...contentOf(letter),
    id: String(letter.offset),
    state: "dead",
    stored: { partition: 0, offset: letter.offset, redriven: true },
    origin,
    partition: origin?.partition,
    attempts: number("attempts") || 0,
    error: textOf(headerOf(letter, "proglog-error")?.subarray(0, limits.errorBytes) ?? null),
    timestampMs: letter.timestampMs,
    needsRead: false,
  };
}

const LANE_STATES = { running: "active", failing: "retrying", postponed: "delayed" } as const;

/** The first job of a lane (the unfinished records of one key). The lane's `key` is not used, because it can be lossy. */
export function jobOfLane(lane: GroupLane): Job {
  const { partition, offset, redriven, failures, expiries, error, waitMs } = lane;
  const state = LANE_STATES[laneStateOf(lane)];
  const stored = { partition, offset, redriven };
  return {
    id: JSON.stringify(stored),
    jobId: null,
    key: null,
    value: null,
    state,
    stored,
    origin: redriven ? undefined : { partition, offset },
    partition: redriven ? undefined : partition,
    attempts: failures + expiries + (state === "active" ? 1 : 0),
    error,
    nextAttemptAtMs: state === "active" ? undefined : Date.now() + waitMs,
    timestampMs: 0,
    needsRead: true,
  };
}

export function positionOf({ origin, stored }: Job): string {
  if (origin !== undefined) {
    return `partition ${origin.partition}, offset ${formatCount(origin.offset)}`;
  }
  return stored === undefined ? "delayed job" : `dead letter ${formatCount(stored.offset)}`;
}

export function titleOf(job: Job): string {
  return job.jobId || job.key || positionOf(job).replace(/^./, (first) => first.toUpperCase());
}
