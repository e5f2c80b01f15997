/** What each call does to the model, and which responses the model allows. */
import type {
  GetJobResponse,
  JobPosition,
  JobReport,
  ScheduleResult,
} from "../../src/base/index.ts";
import { isDelayReceipt, shortHashOf } from "../../src/groups/consumers/driver/index.ts";
import {
  hasEnded,
  holdersOf,
  isEnding,
  isInCopy,
  isInQueue,
  isLeased,
  isLost,
  isQueued,
  isRedriven,
  jobOf,
  mayBeEvicted,
  mayLoseReceipt,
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
import { withEnding } from "./outcome-rules.ts";

/** By partition. */
const PRIORITIES = ["normal", "high", "low"];

/** Longer than any run. */
export const SLEEP_MS = 86_400_000;

/** Models that differ only in the place of an ended job become equal. */
export const UNPLACED = { place: undefined, ahead: undefined, wasHeldUp: undefined } as const;

export interface Reference {
  readonly sent: JobPosition;
  /** The job that it means. Without this, its id decides. */
  readonly serial?: number;
}

export function resolve(model: Model, reference: Reference): Job | undefined {
  return resolveAll(model, reference)[0];
}

export function resolveAll(model: Model, { sent, serial }: Reference): (Job | undefined)[] {
  if (serial === undefined) return meaningsOf(model, sent.jobId);
  const job = jobOf(model, serial);
  // Only the owner's row leads from the receipt of a delayed job to its record.
  const mayBeLost = job !== undefined && mayLackRow(job) && isDelayReceipt(sent.receipt ?? "");
  return mayBeLost ? [job, undefined] : [job];
}

/** Whether the row that the job got when it was added may be gone. A dead letter gives back the id, but not the ticket. */
function mayLackRow(job: Job): boolean {
  const hasDied = job.evicts && job.in[job.owner].letter !== undefined;
  return job.gone === "erased" || mayBeEvicted(job, job.owner) || mayLoseReceipt(job) || hasDied;
}

export function errorOf(serial: number): string {
  return `job ${serial} has failed`;
}

export function isResultFor(job: Job, { partition, offset, atMs }: ScheduleResult): boolean {
  // The row of a cancelled job no longer has its due time.
  if (offset === undefined) return job.dueAtMs === atMs || job.stage === "cancelled";
  return job.stage === "appended" && job.partition === partition && job.offset === offset;
}

export function callTokenOf(serial: number): string {
  return `call ${serial}`;
}

/** The job that a duplicate's result refers to. Any cancelled job fits its due time, so the receipt's ticket decides. */
export function originalOf(model: Model, order: Order, result: ScheduleResult): Job | undefined {
  const alike = model.filter(
    ({ jobId, dedupeId }) => jobId === order.jobId && dedupeId === order.dedupeId,
  );
  const named = model.find(({ serial }) =>
    result.receipt?.endsWith(`.${shortHashOf(callTokenOf(serial)).toString(16)}`),
  );
  return alike.findLast((job) => (named ?? job) === job && isResultFor(job, result));
}

/** The log shows whether the call has added a job, so its result changes nothing. */
export function allowsResult(model: Model, order: Order, result: ScheduleResult): boolean {
  const { serial, jobId, dedupeId } = order;
  let job = jobOf(model, serial);
  if (result.duplicate && order.replace === true) return false;
  if (result.duplicate && dedupeId !== undefined) {
    job = model.find((each) => each.dedupeId === dedupeId);
  } else if (result.duplicate) {
    // A retry must find its own job, unless an erasure or an eviction has removed its row.
    if (job !== undefined && !mayLackRow(job)) return false;
    return holdersOf(model, jobId).some((each) => each !== undefined && isResultFor(each, result));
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
  if (isEnding(job, group)) return partition === job.partition && offset === job.offset;
  if (job.stage === "cancelled") return report.noPosition === true;
  if (state === "cancelled" && !allowsReason(job, group, report.error)) return false;
  const { letter, isLetterGone, isAsleep = false } = job.in[group];
  const mayLackId = (job.gone !== undefined && !isInCopy(job, group)) || isLost(job, group);
  if (report.jobId !== job.jobId && !(mayLackId && report.jobId === undefined)) return false;
  if (job.stage === "delayed") return report.noPosition === true && nextAttemptAtMs === job.dueAtMs;
  return (
    partition === job.partition &&
    offset === job.offset &&
    report.letterOffset === (state === "dead" && !isLetterGone ? letter : undefined) &&
    nextAttemptAtMs > nowMs + SLEEP_MS / 2 === (isAsleep && state !== "cancelled")
  );
}

function allowsReason(job: Job, group: Group, error: string | undefined): boolean {
  const { state, inherited, mayBeCancelled = false } = job.in[group];
  if (error === undefined) return state === "cancelled" || mayBeCancelled;
  if (error.includes("moved past")) return state === "skipped" || inherited === "skipped";
  return error.includes("deleted") && state !== "cancelled" && isLost(job, group);
}

/** Checks what `{ record: true }` adds to a report. The record is read after the state, so it may be gone by then. */
export function allowsDetails(
  job: Job | undefined,
  group: Group,
  { status, record }: GetJobResponse,
  { hasPriorities, mayBeGone }: { readonly hasPriorities: boolean; readonly mayBeGone: boolean },
): boolean {
  if (job === undefined || job.stage === "cancelled") return !record;
  if (record && orderIn(record.value).serial !== job.serial) return false;
  if (status.state === "unknown" || (job.stage === "delayed" && job.gone !== undefined)) {
    return true;
  }
  if (status.priority !== (hasPriorities ? PRIORITIES[job.partition] : undefined)) return false;
  if (job.gone === undefined || isInCopy(job, group)) return Boolean(record) || mayBeGone;
  return !record || record.letterOffset !== undefined || mayBeGone;
}

/** The job after `cancelJob`, or undefined if the call must not change it. */
export function cancelled(job: Job, group: Group): Job | undefined {
  if (isLeased(job, group)) {
    return withProgress(job, group, { isCancelling: true });
  }
  return isQueued(job, group) ? stopped(job, group, false) : undefined;
}

/** The job ends as cancelled. A delayed one does so in all groups. */
function stopped(job: Job, group: Group, wasMarked = true): Job {
  const progress: Progress = { state: "cancelled", isAsleep: false, ...UNPLACED };
  const isAppended = job.stage === "appended";
  const after: Job = isAppended
    ? withProgress(job, group, { ...progress, isCancelling: undefined, isReplaced: undefined })
    : { ...job, stage: "cancelled", in: { key: progress, none: progress } };
  const counting = isAppended ? group : job.owner;
  if (!isInQueue(job, counting)) return after;
  const owing = withProgress(after, counting, {
    owes: "cancelled",
    mayBeInSummary: !isAppended,
    wasMarked,
  });
  return withEnding(owing, counting, "cancelled");
}

/** The models in which a new job may take its id. `replace` ends the holder, or marks it if it is running. */
export function withIdFreed(model: Model, { serial, jobId, replace }: Order): Model[] {
  if (model.some(({ replacedBy }) => replacedBy === serial)) return [model];
  const isTaken = (job: Job): boolean =>
    job.jobId === jobId &&
    (job.replacedBy ?? serial) !== serial &&
    !jobOf(model, job.replacedBy ?? 0);
  if (model.some(isTaken)) return [];
  return [...new Set(holdersOf(model, jobId))].flatMap((holder) => {
    if (holder === undefined) return [model];
    if (replace !== true) return [];
    const { owner } = holder;
    const after = isQueued(holder, owner)
      ? stopped(holder, owner)
      : withProgress(holder, owner, { isReplaced: true, mayBeCancelled: true });
    return [withJob(model, { ...after, replacedBy: serial })];
  });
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
  if (state !== "dead" || job.in[group].isDiscarded || isLost(job, group)) return undefined;
  return withProgress(job, group, { state: "waiting" });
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
  {
    hasPriorities,
    isIntact,
    isReading,
  }: Readonly<Record<"hasPriorities" | "isIntact" | "isReading", boolean>>,
): Model[] {
  const job = jobOf(model, serial);
  if (job === undefined || !mayRun(model, job, group)) return [];
  // Without priorities, no job waits for the read of a record that has another key.
  const isOrdered = isIntact && (hasPriorities || !isReading);
  if (isOrdered && predecessorsOf(model, job, group).length > 0) return [];
  if (isIntact && hasPriorities) {
    if (readyIn(model, group).some((other) => outranks(other, job))) return [];
    if (redrivenBefore(model, job, group).length > 0) return [];
  }
  const before = isInQueue(job, group) && { leasedFrom: job.in[group].state };
  const running = withProgress(job, group, {
    state: "active",
    hasRun: true,
    ahead: undefined,
    ...before,
  });
  return [withoutHeldUp(withJob(model, running), group)];
}

export function reported(model: Model, group: Group, serial: number, progress: Progress): Model[] {
  const job = jobOf(model, serial);
  if (job === undefined || !isLeased(job, group)) return [];
  const { isCancelling, isReplaced } = job.in[group];
  const wouldRunAgain = progress.state === "retrying" || progress.state === "waiting";
  const after =
    isCancelling || (isReplaced && wouldRunAgain)
      ? stopped(job, group)
      : withProgress(job, group, progress);
  return [withJob(withoutHeldUp(model, group), after)];
}

/** In a queue's group, only the outcome finishes the job. */
export function succeeded(result: string): Progress {
  return { state: "active", owes: "finished", result };
}

/** A result that waits for room on the disk is lost with its leader, or with its record. */
export function withoutResult(model: Model, group: Group, serial: number, result: string): Model[] {
  const job = jobOf(model, serial);
  if (job?.in[group].owes !== "finished" || job.in[group].result !== result) return [model];
  const { leasedFrom: state = "waiting", isReplaced } = job.in[group];
  if (isReplaced) return [withJob(model, stopped(job, group))];
  return [withJob(model, withProgress(job, group, { state, owes: undefined }))];
}

/** The `done` result of an expired lease finishes a job that still waits. It may be too late for one that was deleted. */
export function finishedLate(
  model: Model,
  group: Group,
  serial: number,
  progress: Progress,
): Model[] {
  const job = jobOf(model, serial);
  if (job?.in[group].state !== "retrying") return [model];
  const before = isInQueue(job, group) && ({ leasedFrom: "retrying" } as const);
  const finished = withProgress(job, group, { ...progress, ...before });
  const after = withJob(withoutHeldUp(model, group), finished);
  return isLost(job, group) ? [model, after] : [after];
}

/** An expired lease has no error, and keeps that of an earlier attempt. */
export function allowsError(job: Job | undefined, group: Group, report: JobReport): boolean {
  if (report.state !== "retrying" || report.error === errorOf(job?.serial ?? 0)) return true;
  return job?.in[group].hasExpired === true && report.error === undefined;
}

/** Without `letters`, all dead jobs are redriven. */
export function redriven(model: Model, group: Group, letters?: readonly number[]): Model {
  return model.map((job) => {
    const { state, letter = -1 } = job.in[group];
    const isChosen = state === "dead" && (letters?.includes(letter) ?? true);
    return (isChosen && retried(job, group)) || job;
  });
}

export function reset(model: Model, group: Group, partition: number, offset: number): Model {
  const isHere = (job: Job): boolean => job.stage === "appended" && job.partition === partition;
  const isReplayed = (job: Job): boolean => job.offset >= offset && !job.isBelowLowest;
  const queued = model.filter(
    (job) => isHere(job) && !hasEnded(job.in[group]) && job.in[group].letter === undefined,
  );
  const isToStart = !model.some((job) => isHere(job) && !job.isBelowLowest && job.offset < offset);
  const after = model.map((job): Job => {
    // A reset to the start of the partition is not meant to skip the jobs that retention has passed.
    if (!isHere(job) || (isToStart && isInCopy(job, group))) return job;
    const progress = job.in[group];
    const counted = hasEnded(progress) ? job : withEnding(job, group, "doubtful");
    if (isReplayed(job)) {
      return {
        ...(isLost(job, group) ? counted : job),
        ...(isInQueue(job, group) && { wasReplayed: true }),
        in: { ...job.in, [group]: WAITING },
      };
    }
    if (queued.includes(job)) {
      // A rejected job has a row for its error.
      const hasRow = progress.state === "rejected" && { mayBeCancelled: true };
      return withProgress(counted, group, { state: "skipped", isAsleep: false, ...hasRow });
    }
    // The group cannot know whether a replayed job has the key until it has read up to the redriven job's place.
    const isKeyed = group === "key" && job.key !== undefined;
    const hasStarted = isRedriven(job, group) && progress.ahead === undefined;
    if (isKeyed && hasStarted && (progress.place ?? 0) > offset) {
      return withProgress(job, group, { ahead: [], wasHeldUp: true });
    }
    // The lane of a key can begin before its first record.
    const isPassed = queued.some((other) => group === "key" || other.offset < job.offset);
    return progress.state === "finished" && isPassed
      ? withProgress(job, group, { mayBeForgotten: true })
      : job;
  });
  return withoutHeldUp(after, group);
}
