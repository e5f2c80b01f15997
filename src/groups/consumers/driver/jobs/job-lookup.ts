/**
 * Looks up the state of jobs in the committed state of their group: in their rows, or else in its spans and lanes.
 *
 * A `JobView` is synchronous, so it sees a consistent snapshot. If it lacks a record, it returns a `Read`. The caller
 * runs the read to load the missing data, and then repeats the lookup.
 */
import { ProglogError } from "#base";
import type { JobReport, LeasedRecord } from "#base";
import {
  copyOf,
  field,
  headStateOf,
  heldStateOf,
  indexAt,
  isCancelledIn,
  isForgotten,
  isHeld,
  isLost,
  laneKeyOf,
  laneOfRow,
  lowestInLanes,
  NO_KEY,
  NO_ROW,
  offsetOf,
  sourceOf,
} from "#groups/consumers/core";
import type { Group, JobError, Lane, Source } from "#groups/consumers/core";
import type { ConsumerKey, PartitionReader, ReadCaller } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { failureOfLetter, originOfLetter } from "../dead-letters/dead-letter.ts";
import { lettersOf } from "../dead-letters/dead-topics.ts";
import { logOf } from "../gone-heads.ts";
import type { ErrorPointer } from "../held/held-records.ts";

import { removalsOf } from "../table-upkeep.ts";
import { readChunk } from "../read-chunk.ts";
import { outcomesOf } from "../outcomes/outcomes.ts";

export interface JobCaller extends ReadCaller {
  /** Whether the caller may see the errors of dead letters. */
  readonly mayReadLetters: () => boolean;
  readonly mayReadOutcomes?: (() => boolean) | undefined;
}

/** The position of a job, and what a call knows about it. */
export interface Job {
  readonly log: PartitionReader;
  readonly offset: number;
  /** A receipt proves that the offset had a record, rather than a transaction marker or an aborted record. */
  readonly hasReceipt?: boolean;
  /** The hash of the key, if the job was found by its row in the group that has the ids. */
  readonly keyHash?: number | undefined;
  /** The hash of the record's key, or "gone" if the record no longer exists. Undefined until it has been read. */
  content?: "gone" | number | undefined;
  isPassed?: boolean;
}

export interface Finding extends Pick<
  JobReport,
  | "state"
  | "attempts"
  | "error"
  | "errorMessage"
  | "nextAttemptAtMs"
  | "progress"
  | "startedAtMs"
  | "endedAtMs"
> {
  /** Where a job without a held or dead row is queued, or where a held job has a lane. */
  readonly place?: { readonly source: Source; readonly offset: number; readonly lane?: Lane };
  /** The row of a held job, or of a dead one that has been redriven. It is valid only in the same turn. */
  readonly row?: number;
  /** The dead letter of a job that has died or is being redriven. */
  readonly letter?: { readonly log: PartitionReader; readonly offset: number } | undefined;
  readonly isDiscarded?: boolean;
  /** The outcome that has the result of a finished job. */
  readonly outcome?: { readonly log: PartitionReader; readonly offset: number } | undefined;
  /** The source that has a copy of a held job. */
  readonly copy?: Source | undefined;
  /** Where to read `error`. See `withError`. */
  readonly errorAt?: JobError | ErrorPointer | undefined;
  /** Set only if the job is unfinished. Cheaply checks whether the job may have ended since this lookup. */
  readonly mayHaveEnded?: () => boolean;
}

export type Read = () => Promise<void>;

const UNKNOWN: Finding = { state: "unknown" };
const CANCELLED: Finding = { state: "cancelled" };
const FINISHED: Finding = { state: "finished" };
const DELETED: Finding = {
  state: "cancelled",
  error: "the job's record was deleted before the job had ended",
};
const SKIPPED: Finding = {
  state: "cancelled",
  error: "the group was moved past the job before the job had ended",
};
const ENDED = { finished: FINISHED, cancelled: CANCELLED, deleted: DELETED, skipped: SKIPPED };

export class JobView {
  readonly #groups: ActiveGroups;
  readonly #key: ConsumerKey;
  readonly #caller: JobCaller;
  readonly #group: Group | undefined;
  readonly #lowest = new Map<Source, number>();
  /** Whether to read unfinished records, so that a transaction's gap is not taken for a job. */
  readonly #checksGaps: boolean;

  constructor(
    groups: ActiveGroups,
    key: ConsumerKey,
    caller: JobCaller,
    { checksGaps = false }: { readonly checksGaps?: boolean } = {},
  ) {
    this.#checksGaps = checksGaps;
    this.#groups = groups;
    this.#key = key;
    this.#caller = caller;
    this.#group = groups.find(key.group, key.topic);
  }

  look(job: Job | "lost"): Finding | Read {
    if (job === "lost" || job.offset >= job.log.highWatermark) return UNKNOWN;
    const { log, offset } = job;
    const source = this.#group?.partitions[log.partition];
    if (source === undefined) return this.#ifPresent(job, this.#beforeFirstPoll(job));
    const row = source.rows.get(offset) ?? NO_ROW;
    if (row !== NO_ROW && source.group.rows.stateOf(row) !== "queued") return this.ofRow(row);
    if (source.cancelled.has(offset)) return CANCELLED;
    const unfinished = source.diverted.has(offset)
      ? undefined
      : this.#unlessPassed(source, job, row);
    if (unfinished !== undefined) return this.#ifPresent(job, unfinished);
    // Had the group found the job's record, it would have ended its row.
    if (row !== NO_ROW) return DELETED;
    if (source.forgotten.has(offset)) return this.#ofListedLetter(source, job);
    // Drop the cached content, because compaction may have removed the record since an earlier lookup read it.
    if (!job.isPassed && log.isCompacted === true) job.content = undefined;
    job.isPassed = true;
    // The offset may be a gap left by compaction or an aborted transaction. Groups pass gaps without counting them as
    // skipped. If the partition can have gaps, check that the record exists before reporting it as finished.
    const mayBeHidden = log.hasHiddenOffsets === true && job.hasReceipt !== true;
    if (log.isCompacted !== true && !mayBeHidden) return FINISHED;
    if (job.content === undefined) return this.#readOf(job);
    return job.content === "gone" ? UNKNOWN : FINISHED;
  }

  /** The state in a row of this view's group that is neither delayed nor queued. */
  ofRow(row: number): Finding {
    const group = this.#group as Group;
    const { rows, context } = group;
    const state = rows.stateOf(row);
    if (state in ENDED) return this.#ofEnded(row, ENDED[state as keyof typeof ENDED]);
    const source = sourceOf(group, row);
    const offset = offsetOf(group, row);
    const log = logOf(this.#groups.deps.topics, source);
    const letter = source === group.dead && log ? { log, offset } : undefined;
    if (!isHeld(state)) {
      if (state === "dead" && group.wanted.has(offset)) {
        return { ...this.ofWanted(offset), row, letter };
      }
      return {
        state: "dead",
        attempts: rows.get(row, field.FAILURES),
        startedAtMs: rows.get(row, field.STARTED_MS),
        endedAtMs: rows.get(row, field.DIED_MS),
        letter,
        isDiscarded: state === "discarded",
      };
    }
    if (log === undefined || isLost(group, row, removalsOf(log))) return DELETED;
    const lane = laneOfRow(group, row);
    const mayHaveEnded = (): boolean => source.held.get(offset) !== row;
    const showsError = source !== group.dead || this.#caller.mayReadLetters();
    const errorAt = showsError ? this.#groups.held.errorOf(group, row) : undefined;
    const found = {
      row,
      letter,
      copy: copyOf(group, row) < 0 ? undefined : source,
      errorAt,
      mayHaveEnded,
    };
    if (lane !== undefined) {
      return { ...this.#ofHead(lane, log), ...found, place: { source, offset, lane } };
    }
    const shown = heldStateOf(group, row);
    return {
      state: shown === "retrying" ? shown : "waiting",
      attempts: rows.get(row, field.FAILURES) + rows.get(row, field.EXPIRIES),
      // A postponed job that is due is queued like any other. Clients tell the two kinds apart by this time.
      nextAttemptAtMs: shown === "waiting" ? 0 : rows.get(row, field.TIME_MS) || context.wallMs,
      ...found,
    };
  }

  #ofEnded(row: number, found: Finding): Finding {
    const group = this.#group as Group;
    const { rows } = group;
    const startedAtMs = rows.get(row, field.STARTED_MS);
    // The row has only the time at which a Kafka commit showed that the job had finished.
    if (found === FINISHED && startedAtMs === 0) return found;
    const offset = found === FINISHED ? rows.get(row, field.OUTCOME) : -1;
    const isShown = offset >= 0 && this.#caller.mayReadOutcomes?.() !== false;
    const log = isShown ? outcomesOf(this.#groups.deps.topics, group) : undefined;
    return {
      ...found,
      startedAtMs,
      endedAtMs: rows.endedMsOf(row),
      attempts: rows.get(row, field.FAILURES),
      outcome: log && { log, offset },
    };
  }

  /** The state of a job whose letter has been redriven, but which has not joined the queue yet. */
  ofWanted(letter: number): Finding {
    const { wanted } = this.#group as Group;
    return { state: "waiting", mayHaveEnded: () => !wanted.has(letter) };
  }

  /** A dead job that has lost its row can still be found if a list has recently shown its letter. */
  #ofListedLetter(source: Source, job: Job): Finding {
    const { group } = source;
    const log = lettersOf(this.#groups.deps.topics, group);
    const offset = log && this.#groups.listedLetters.get(log, source.partition, job.offset);
    if (log === undefined || offset === undefined) return UNKNOWN;
    if (group.wanted.has(offset)) return this.ofWanted(offset);
    const isDead =
      !group.settled.has(offset) &&
      !isGone({ log, offset }) &&
      isForgotten(source, job.offset, NO_KEY);
    return isDead ? { state: "dead", letter: { log, offset } } : UNKNOWN;
  }

  /** Returns `found`, unless the job is queued at an offset that has no record. */
  #ifPresent(job: Job, found: Finding | Read): Finding | Read {
    const { log, offset, content } = job;
    if (typeof found === "function" || offset >= log.stableOffset) return found;
    if (found.state !== "waiting" && found.state !== "retrying") return found;
    const mayBeHidden = this.#checksGaps && log.hasHiddenOffsets === true;
    if (log.isCompacted !== true && !mayBeHidden) return found;
    if (content === undefined) return this.#readOf(job);
    return content === "gone" ? lost(job) : found;
  }

  /**
   * Returns the state of a job whose group does not exist yet, or does not read the job's partition yet. This happens
   * if the job is appended before a worker polls.
   */
  #beforeFirstPoll(job: Job): Finding {
    if (isGone(job)) return lost(job);
    const { group, topic } = this.#key;
    const mayHaveEnded = (): boolean =>
      isGone(job) || this.#groups.find(group, topic)?.partitions[job.log.partition] !== undefined;
    return { state: "waiting", mayHaveEnded };
  }

  /** Returns the state of a record that is ahead of the cursor or in a lane, or a read that is needed to tell. */
  #unlessPassed(source: Source, job: Job, row: number): Finding | Read | undefined {
    const { log, offset, content } = job;
    const { group, lanes } = source;
    const hasLeft = (): boolean => source.cancelled.has(offset) || isGone(job) || group.isDeleted;
    if (offset >= source.cursor) {
      const mayHaveEnded = (): boolean => source.cursor > offset || hasLeft();
      return isGone(job)
        ? lost(job, row)
        : { state: "waiting", place: { source, offset }, mayHaveEnded };
    }
    const keyHash =
      row === NO_ROW
        ? typeof content === "number"
          ? content
          : job.keyHash
        : group.rows.get(row, field.KEY_HASH);
    if (keyHash === undefined && this.#needsKey(source, offset)) {
      return content === undefined ? this.#readOf(job) : UNKNOWN;
    }
    const lane = laneOf(source, offset, keyHash ?? NO_KEY);
    if (lane === undefined) return undefined;
    if (isCancelledIn(lane, offset)) return CANCELLED;
    // A record is also active while its result waits, and even if it has been deleted meanwhile.
    const isLeased = offset < (lane.lease?.to ?? this.#groups.waitingResults.handledTo(lane));
    if (!isLeased && isGone(job)) return lost(job, row);
    const mayHaveEnded = (): boolean =>
      (lanes.get(lane.key)?.from ?? Infinity) > offset ||
      isCancelledIn(lane, offset) ||
      (isLeased ? source.cancelled.has(offset) : hasLeft());
    const place = { source, offset, lane };
    if (lane.from === offset) {
      const errorAt = row === NO_ROW ? undefined : this.#groups.held.errorOf(group, row);
      return { ...this.#ofHead(lane, log), errorAt, place, mayHaveEnded };
    }
    if (!isLeased) return { state: "waiting", place, mayHaveEnded };
    return {
      state: "active",
      attempts: 1,
      progress: progressOf(lane, log, offset),
      place,
      mayHaveEnded,
    };
  }

  #ofHead(lane: Lane, log: PartitionReader): Finding {
    const { from, failures, expiries, lease } = lane;
    const isLeased = from < (lease?.to ?? this.#groups.waitingResults.handledTo(lane));
    const state = headStateOf(lane) as Finding["state"];
    // A job in a lane is due.
    const nextAttemptAtMs = state === "retrying" ? lane.source.group.context.wallMs : 0;
    const attempts = failures + expiries + Number(isLeased);
    return { state, attempts, nextAttemptAtMs, progress: progressOf(lane, log, from) };
  }

  /** Whether only the record's key can tell if it is in a lane. */
  #needsKey(source: Source, offset: number): boolean {
    if (source.group.order !== "key") return false;
    const lowest = this.#lowest.get(source) ?? lowestInLanes(source);
    this.#lowest.set(source, lowest);
    return offset >= lowest && laneOf(source, offset, NO_KEY) === undefined;
  }

  #readOf(job: Job): Read {
    return async () => {
      const { log, offset } = job;
      const options = { sender: this.#caller };
      const chunk = await readChunk(this.#groups.cache, log, offset, options);
      const at = chunk === undefined ? -1 : indexAt(chunk, offset);
      job.content = chunk?.offsets[at] === offset ? chunk.keys[at] : "gone";
    };
  }
}

/** Reads the error that a finding points at. For a dead job, that is in its letter. */
export async function withError(
  groups: ActiveGroups,
  finding: Finding,
  job: Pick<Job, "log" | "offset"> | undefined,
  caller: JobCaller,
): Promise<Finding> {
  const { state, errorAt, letter } = finding;
  if (errorAt !== undefined) {
    const { text, message } = await groups.held.read(errorAt, caller);
    return { ...finding, error: text, errorMessage: message };
  }
  if (state !== "dead" || letter === undefined) return finding;
  const record = await readLetter(groups, letter, job, caller);
  if (record === undefined) return { ...finding, letter: undefined };
  return { ...finding, ...shownFailure(record, caller) };
}

export function shownFailure(
  { headers }: LeasedRecord,
  caller: JobCaller,
): Pick<Finding, "attempts" | "error" | "errorMessage"> {
  const failure = failureOfLetter(headers);
  return caller.mayReadLetters() ? failure : { attempts: failure.attempts };
}

/** Undefined if the letter is gone. A discarded job's row can outlive the topic of its letter, so this checks the origin. */
export async function readLetter(
  { cache }: ActiveGroups,
  { log, offset }: NonNullable<Finding["letter"]>,
  job: Pick<Job, "log" | "offset"> | undefined,
  sender: JobCaller,
): Promise<LeasedRecord | undefined> {
  if (offset >= log.stableOffset || isGone({ log, offset })) return undefined;
  const chunk = await readChunk(cache, log, offset, { sender });
  const found = chunk?.recordAt(offset);
  if (found?.kind !== "record" || log.isErased(offset)) return undefined;
  const origin = originOfLetter(found.record.headers);
  const isOwn = origin.offset === job?.offset && origin.partition === job.log.partition;
  return isOwn ? found.record : undefined;
}

function isGone({ log, offset }: Pick<Job, "log" | "offset">): boolean {
  return offset < log.lowestOffset || log.isErased(offset);
}

/** Only a row shows that an offset without a record has had a job. */
function lost(job: Job, row: number = NO_ROW): Finding {
  const hasRow = row !== NO_ROW || job.keyHash !== undefined;
  return hasRow && !job.log.isErased(job.offset) ? DELETED : UNKNOWN;
}

/** The lane of a record that the cursor has reached, unless the lane has passed it. */
function laneOf({ group, lanes }: Source, offset: number, keyHash: number): Lane | undefined {
  const lane = lanes.get(laneKeyOf(group, offset, keyHash));
  return lane !== undefined && lane.from <= offset ? lane : undefined;
}

function progressOf({ progress }: Lane, log: PartitionReader, offset: number): string {
  return log.isErased(offset) ? "" : (progress?.get(offset) ?? "");
}

export function keepsChanging(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the state of the job keeps changing: try again");
}
