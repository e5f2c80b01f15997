/**
 * The jobs of one topic, as the manual describes them. Unlike the server, the model stores a state for every job and
 * group. It never reads the stored state of groups or ids. Its values are immutable.
 */
import type { JobReport } from "../../src/base/index.ts";

/** Named after their `order`. */
export const GROUPS = ["key", "none"] as const;
export type Group = (typeof GROUPS)[number];

/** The options of one `produce()` call. Its record has them as its value. */
export interface Order {
  readonly serial: number;
  readonly partition: number;
  readonly key?: string | undefined;
  readonly jobId?: string | undefined;
  readonly dedupeId?: string | undefined;
  readonly delayMs?: number | undefined;
}

/** The place of a redriven job in the queue. */
interface Place {
  /** The ends of the partitions at its redrive. */
  readonly ends: readonly number[];
  /** The serials of the jobs that were ready then, and have been ever since. */
  readonly ahead: readonly number[];
}

/** A job in one group. */
export interface Progress {
  /** `rejected`: its dead letter is not written yet. `unknown`: a reset has skipped it. */
  readonly state: JobReport["state"] | "rejected";
  /** Its next attempt is after the end of the run. */
  readonly isAsleep?: boolean;
  /** Its newest dead letter. Unless the job is dead, it has been redriven. */
  readonly letter?: number;
  /** The letter that a redrive has copied to `letter`. */
  readonly copiedLetter?: number | undefined;
  readonly isLetterGone?: boolean;
  readonly isDiscarded?: boolean;
  /** Its letters from before a reset. They still count as dead. */
  readonly oldLetters?: readonly number[];
  /** Its redrives from before a reset whose letters are gone. They can count until a worker reaches them. */
  readonly staleLetters?: number;
  readonly hasRun?: boolean;
  /** Set from its redrive until it is leased or cancelled. */
  readonly place?: Place | undefined;
  /** Its record or letter is gone, and the counts have been seen without it. */
  readonly isUncounted?: boolean;
  /** Its record or letter was gone when `cancelJobs` stopped the jobs in its state. */
  readonly mayBeCancelled?: boolean;
  /** The group has lost a record or a letter, so it may be unable to infer this job's success. */
  readonly isObscured?: boolean;
  /** It had ended when a reset moved the group behind it. */
  readonly isBeforeReset?: boolean;
}

export interface Job extends Order {
  /** `cancelled`: during its delay. */
  readonly stage: "delayed" | "cancelled" | "appended";
  /** In its partition once it is appended, and before that among the delayed records. */
  readonly offset: number;
  /** The index of the entry that has stored it there. */
  readonly index: number;
  readonly dueAtMs?: number;
  /** `reschedule` has accepted it, and the log has yet to show its new time. */
  readonly isMoving?: boolean;
  readonly gone?: "deleted" | "erased" | undefined;
  /** No reset reaches it. An erased job stays `erased` when it is deleted. */
  readonly isBelowLowest?: boolean;
  readonly in: Readonly<Record<Group, Progress>>;
}

/** In the order of their creation. */
export type Model = readonly Job[];

export const WAITING: Progress = { state: "waiting" };
/** The partition of the highest priority. */
export const HIGH = 1;
/** By partition. */
const URGENCY = [1, 2, 0];

export function jobOf(model: Model, serial: number): Job | undefined {
  return model.findLast((job) => job.serial === serial);
}

export function newestWith(model: Model, jobId: string | undefined): Job | undefined {
  const job = jobId === undefined ? undefined : model.findLast((each) => each.jobId === jobId);
  return job?.gone === "erased" ? undefined : job;
}

/** The id's newest job if that is unfinished, or else the newest of its earlier jobs that is being redriven. */
export function holderOf(model: Model, jobId: string | undefined): Job | undefined {
  const newest = newestWith(model, jobId);
  const isRunning = (job: Job, group: Group): boolean =>
    job.in[group].state === "active" && job.in[group].letter === undefined;
  if (newest && GROUPS.some((group) => isOpen(newest, group) || isRunning(newest, group))) {
    return newest;
  }
  return jobsWith(model, jobId).findLast((job) => GROUPS.some((group) => isRedriven(job, group)));
}

/** The jobs that run from a letter that is gone. They hold their id only if the leader has read that letter. */
export function doubtfulHoldersOf(model: Model, jobId: string | undefined): Job[] {
  const runsFromGone = ({ state, letter, isLetterGone }: Progress): boolean =>
    state === "active" && letter !== undefined && isLetterGone === true;
  return jobsWith(model, jobId).filter((job) => Object.values(job.in).some(runsFromGone));
}

/** The jobs that an id may mean. The first is the usual one. */
export function meaningsOf(model: Model, jobId: string | undefined): (Job | undefined)[] {
  const meant = holderOf(model, jobId) ?? newestWith(model, jobId);
  // After an erasure of the newest job, an earlier one keeps the id that a redrive has given back to it.
  const redriven = (meant === undefined ? jobsWith(model, jobId) : []).filter((job) =>
    GROUPS.some((group) => job.in[group].letter !== undefined),
  );
  return [meant, ...doubtfulHoldersOf(model, jobId), ...redriven];
}

function jobsWith(model: Model, jobId: string | undefined): Job[] {
  return model.filter((job) => jobId !== undefined && job.jobId === jobId && job.gone !== "erased");
}

export function isUnfinished(job: Job): boolean {
  return GROUPS.some((group) => isOpen(job, group));
}

/** Whether the group has not ended the job. */
export function isOpen(job: Job, group: Group): boolean {
  const hasEnded = ["finished", "dead", "cancelled", "unknown"].includes(job.in[group].state);
  return !hasEnded && !isLost(job, group);
}

/** Whether the record or letter from which the group would run the job is gone. */
export function isLost(job: Job, group: Group): boolean {
  const { letter, isLetterGone = false } = job.in[group];
  return letter === undefined ? job.gone !== undefined : isLetterGone;
}

export function isRedriven(job: Job, group: Group): boolean {
  return job.in[group].letter !== undefined && isOpen(job, group);
}

export function isQueued(job: Job, group: Group): boolean {
  const { state } = job.in[group];
  return (state === "waiting" || state === "retrying") && !isLost(job, group);
}

/** The job's letters that were neither redriven nor discarded. */
export function lettersOf(job: Job, group: Group): readonly number[] {
  const { state, letter = 0, isLetterGone, isDiscarded, oldLetters = [] } = job.in[group];
  return state === "dead" && !isLetterGone && !isDiscarded ? [...oldLetters, letter] : oldLetters;
}

/** The states that a lookup may report. The first is the true one. */
export function statesOf(job: Job | undefined, group: Group): JobReport["state"][] {
  if (job === undefined) return ["unknown"];
  const { state, isObscured = false, isBeforeReset = false } = job.in[group];
  if (isLost(job, group) && ["waiting", "retrying", "dead", "unknown"].includes(state)) {
    return job.in[group].mayBeCancelled ? ["unknown", "cancelled"] : ["unknown"];
  }
  const mayBeUnknown =
    job.gone === "erased" ||
    isBeforeReset ||
    (isObscured && (state === "finished" || job.gone !== undefined || isLost(job, group)));
  const shown = state === "rejected" ? "active" : state;
  return mayBeUnknown ? [shown, "unknown"] : [shown];
}

/** Whether the group may lease the job, if priorities are ignored. */
export function mayRun(model: Model, job: Job, group: Group): boolean {
  const { isAsleep = false, letter } = job.in[group];
  if (job.stage !== "appended" || !isQueued(job, group) || isAsleep) return false;
  const isAhead = (other: Job): boolean =>
    (letter ?? other.in[group].letter) === undefined &&
    other.partition === job.partition &&
    other.offset < job.offset &&
    isOpen(other, group);
  if (waitsForId(model, job, group)) return false;
  return !twinsOf(model, job, group).some(
    (other) => other.in[group].state === "active" || isAhead(other),
  );
}

export function waitsForId(model: Model, { jobId }: Job, group: Group): boolean {
  const isRunning = (other: Job): boolean =>
    other.jobId === jobId && other.in[group].state === "active";
  return jobId !== undefined && model.some(isRunning);
}

/**
 * The jobs that the group must prefer to less urgent ones. A redriven job may wait for any job with its key. A job with
 * an id may wait for a running job whose record is gone, because a new leader cannot know that job's id.
 */
export function readyIn(model: Model, group: Group): Job[] {
  const hasUnknownId = model.some((job) => job.in[group].state === "active" && isLost(job, group));
  return model.filter(
    (job) =>
      mayRun(model, job, group) &&
      !(hasUnknownId && job.jobId !== undefined) &&
      !(isRedriven(job, group) && twinsOf(model, job, group).some((other) => isOpen(other, group))),
  );
}

export function outranks(job: Order, other: Order): boolean {
  return (URGENCY[job.partition] as number) > (URGENCY[other.partition] as number);
}

/** The other appended jobs with the same key, if the group orders them. */
export function twinsOf(model: Model, job: Job, group: Group): Job[] {
  if (group === "none" || job.key === undefined) return [];
  return model.filter((each) => each !== job && each.key === job.key && each.stage === "appended");
}

export function withProgress(job: Job, group: Group, change: Partial<Progress>): Job {
  return { ...job, in: { ...job.in, [group]: { ...job.in[group], ...change } } };
}

export function withJob(model: Model, job: Job): Model {
  return model.map((each) => (each.serial === job.serial ? job : each));
}

export function orderIn(value: Uint8Array | null | undefined): Order {
  return JSON.parse(Buffer.from(value ?? []).toString()) as Order;
}
