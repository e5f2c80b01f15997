/** What each call does to the model, and which responses the model allows. */
import type {
  GetJobResponse,
  JobPosition,
  JobReport,
  ScheduleResult,
} from "../../src/base/index.ts";
import { obscured } from "./log-events.ts";
import {
  doubtfulHoldersOf,
  holderOf,
  isLost,
  isQueued,
  jobOf,
  lettersOf,
  mayRun,
  meaningsOf,
  orderIn,
  outranks,
  readyIn,
  statesOf,
  WAITING,
  withJob,
  withProgress,
} from "./model.ts";
import type { Group, Job, Model, Order, Progress } from "./model.ts";
import { predecessorsOf, redrivenBefore, withoutHeldUp } from "./order-rules.ts";

/** By partition. */
const PRIORITIES = ["normal", "high", "low"];

/** Longer than any run. */
export const SLEEP_MS = 86_400_000;

export interface Reference {
  readonly sent: JobPosition;
  /** The job that it means. Without this, its id decides. */
  readonly serial?: number;
}

export function resolve(model: Model, reference: Reference): Job | undefined {
  return resolveAll(model, reference)[0];
}

export function resolveAll(model: Model, { sent, serial }: Reference): (Job | undefined)[] {
  return serial === undefined ? meaningsOf(model, sent.jobId) : [jobOf(model, serial)];
}

export function isResultFor(job: Job, { partition, offset, atMs }: ScheduleResult): boolean {
  if (offset === undefined) return job.dueAtMs === atMs;
  return job.stage === "appended" && job.partition === partition && job.offset === offset;
}

/** The log shows whether the call has added a job, so its result changes nothing. */
export function allowsResult(model: Model, order: Order, result: ScheduleResult): boolean {
  const { serial, jobId, dedupeId } = order;
  let job = jobOf(model, serial);
  if (result.duplicate && dedupeId !== undefined) {
    job = model.find((each) => each.dedupeId === dedupeId);
  } else if (result.duplicate) {
    // A retry must find its own job, unless an erasure has removed all traces of that.
    if (job !== undefined && job.gone !== "erased") return false;
    if (doubtfulHoldersOf(model, jobId).some((each) => isResultFor(each, result))) return true;
    job = holderOf(model, jobId);
  }
  return job !== undefined && isResultFor(job, result);
}

export function allowsReport(
  job: Job | undefined,
  group: Group,
  report: JobReport,
  nowMs: number,
): boolean {
  const { state, partition, offset, nextAttemptAtMs = 0 } = report;
  if (!statesOf(job, group).includes(state)) return false;
  if (job === undefined || state === "unknown") return true;
  if (job.stage === "cancelled") return report.noPosition === true;
  if (state === "cancelled" && job.in[group].mayBeCancelled === true) return true;
  const { letter, isAsleep = false } = job.in[group];
  const mayLackId = job.gone !== undefined || isLost(job, group);
  if (report.jobId !== job.jobId && !(mayLackId && report.jobId === undefined)) return false;
  if (job.stage === "delayed") return report.noPosition === true && nextAttemptAtMs === job.dueAtMs;
  return (
    partition === job.partition &&
    offset === job.offset &&
    report.letterOffset === (state === "dead" ? letter : undefined) &&
    nextAttemptAtMs > nowMs + SLEEP_MS / 2 === isAsleep
  );
}

/** Checks what `{ record: true }` adds to a report. The record is read after the state, so it may be gone by then. */
export function allowsDetails(
  job: Job | undefined,
  { status, record }: GetJobResponse,
  { hasPriorities, mayBeGone }: { readonly hasPriorities: boolean; readonly mayBeGone: boolean },
): boolean {
  if (job === undefined || job.stage === "cancelled") return !record;
  if (record && orderIn(record.value).serial !== job.serial) return false;
  if (status.state === "unknown" || (job.stage === "delayed" && job.gone !== undefined)) {
    return true;
  }
  if (status.priority !== (hasPriorities ? PRIORITIES[job.partition] : undefined)) return false;
  if (job.gone === undefined) return Boolean(record) || mayBeGone;
  return !record || record.letterOffset !== undefined || mayBeGone;
}

/** The job after `cancelJob`, or undefined if the call must not change it. */
export function cancelled(job: Job, group: Group): Job | undefined {
  if (!isQueued(job, group)) return undefined;
  const progress: Progress = { state: "cancelled", isAsleep: false, place: undefined };
  if (job.stage === "appended") return withProgress(job, group, progress);
  return { ...job, stage: "cancelled", in: { key: progress, none: progress } };
}

export function isPending(job: Job | undefined): boolean {
  return job?.stage === "delayed" && job.gone === undefined;
}

/** What the calls about a single job do. Each returns undefined if the call must not change the job. */
export const CHANGES: Readonly<
  Record<"cancel" | "retry" | "tryCancel" | "reschedule", typeof cancelled>
> = {
  cancel: cancelled,
  retry: retried,
  tryCancel: (job, group) => (isPending(job) ? cancelled(job, group) : undefined),
  reschedule: (job) => (isPending(job) && !job.isMoving ? { ...job, isMoving: true } : undefined),
};

/** The job after `retryJob`, or undefined if the call must not change it. */
export function retried(job: Job, group: Group): Job | undefined {
  const [state] = statesOf(job, group);
  const isPostponed = state === "waiting" && job.in[group].isAsleep === true;
  if (state === "retrying" || isPostponed) return withProgress(job, group, { isAsleep: false });
  if (state !== "dead" || job.in[group].isDiscarded === true) return undefined;
  return withProgress(job, group, { state: "waiting", isBeforeReset: false });
}

/** `response` is undefined if the outcome of the call is unknown. */
export function changed(
  model: Model,
  group: Group,
  reference: Reference,
  change: typeof cancelled,
  response: boolean | undefined,
): Model[] {
  return resolveAll(model, reference).flatMap((job) => {
    const after = job && change(job, group);
    const ifTrue = after === undefined ? [] : [withJob(model, after)];
    if (response === undefined) return [model, ...ifTrue];
    if (response) return ifTrue;
    return after === undefined || statesOf(job, group).includes("unknown") ? [model] : [];
  });
}

/** `isIntact` says whether the leader can read all records. Those that it cannot read do not stop the others. */
export function leased(
  model: Model,
  group: Group,
  serial: number,
  { hasPriorities, isIntact }: { readonly hasPriorities: boolean; readonly isIntact: boolean },
): Model[] {
  const job = jobOf(model, serial);
  if (job === undefined || !mayRun(model, job, group)) return [];
  if (isIntact && predecessorsOf(model, job, group, hasPriorities).length > 0) return [];
  if (isIntact && hasPriorities) {
    if (readyIn(model, group).some((other) => outranks(other, job))) return [];
    if (redrivenBefore(model, job, group).length > 0) return [];
  }
  const running = withProgress(job, group, { state: "active", hasRun: true, place: undefined });
  return [withoutHeldUp(withJob(model, running), group)];
}

export function reported(model: Model, group: Group, serial: number, progress: Progress): Model[] {
  const job = jobOf(model, serial);
  if (job?.in[group].state !== "active") return [];
  return [withJob(withoutHeldUp(model, group), withProgress(job, group, progress))];
}

/** Without `letters`, all dead jobs are redriven. */
export function redriven(model: Model, group: Group, letters?: readonly number[]): Model {
  return model.map((job) => {
    const { state, letter, copiedLetter } = job.in[group];
    const isNamed = letters?.some((each) => each === letter || each === copiedLetter) ?? true;
    const isChosen = state === "dead" && isNamed;
    return (isChosen && retried(job, group)) || job;
  });
}

export function reset(model: Model, group: Group, partition: number, offset: number): Model {
  const isHere = (job: Job): boolean => job.stage === "appended" && job.partition === partition;
  const after = model.map((job): Job => {
    if (!isHere(job)) return job;
    const { state, isObscured = false, isLetterGone, isUncounted } = job.in[group];
    // A reset of a partition does not stop a redrive.
    const isStale = isLetterGone && !isUncounted && (state === "waiting" || state === "retrying");
    const staleLetters = (job.in[group].staleLetters ?? 0) + (isStale ? 1 : 0);
    const stale = staleLetters > 0 ? { staleLetters } : {};
    if (job.offset >= offset && !job.isBelowLowest) {
      const oldLetters = lettersOf(job, group);
      const replayed = { ...WAITING, isObscured, oldLetters, ...stale };
      return { ...job, in: { ...job.in, [group]: replayed } };
    }
    const hasEnded = ["finished", "dead", "cancelled"].includes(state);
    if (hasEnded) return withProgress(job, group, { isBeforeReset: true });
    return withProgress(job, group, { state: "unknown", ...stale });
  });
  return obscured(after, partition);
}
