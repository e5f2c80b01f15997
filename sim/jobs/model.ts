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
  readonly tenant?: string | undefined;
  readonly replace?: boolean | undefined;
}

/** The same for all jobs of a topic. */
export interface Setup {
  /** The group that has the ids. */
  readonly owner: Group;
  /** Whether the job table is so small that ended jobs lose their rows. */
  readonly evicts: boolean;
  /** If set, the owner is a queue's group from the start, and has outcomes. Only then do jobs have tenants. */
  readonly tenantConcurrency?: number | undefined;
}

/** How often a job has ended in a queue's group. `doubtful`: it was skipped or lost, perhaps without a row. */
export type Endings = Readonly<Record<"finished" | "dead" | "cancelled" | "doubtful", number>>;

/** A job in one group. */
export interface Progress {
  /** `rejected`: its dead letter is not written yet. `skipped`: a reset has passed it. */
  readonly state: Exclude<JobReport["state"], "unknown"> | "rejected" | "skipped";
  /** Its next attempt is after the end of the run. */
  readonly isAsleep?: boolean;
  /** Its newest dead letter. Unless the job is dead, it has been redriven. */
  readonly letter?: number;
  readonly isLetterGone?: boolean;
  readonly isDiscarded?: boolean;
  readonly hasRun?: boolean;
  /** It has failed or was postponed. */
  readonly wasHeld?: boolean;
  /** The job was copied while it was held. A copy does not name its group, so this is certain only once it is needed. */
  readonly copy?: "possible" | "certain" | undefined;
  /** For a redriven job: the end of its partition at the redrive. */
  readonly place?: number | undefined;
  /** From its redrive or a reset until its next lease: the serials of the jobs that were ready then, and have been ever since. */
  readonly ahead?: readonly number[] | undefined;
  /** Since its redrive, it has had to wait for its id or key, so later jobs may be ahead of it. */
  readonly wasHeldUp?: boolean | undefined;
  /** Its record or letter is gone, and the counts have been seen without it. */
  readonly isUncounted?: boolean;
  /** Its record or letter was gone when `cancelJobs` stopped the jobs in its state. */
  readonly mayBeCancelled?: boolean;
  /** It has ended without a row, within offsets that a reset has skipped or an eviction has forgotten. */
  readonly mayBeForgotten?: boolean;
  /** It had ended when the owner changed, which may have freed its row. */
  readonly mayLackRow?: boolean;
  /** The group may have forgotten the job when it took over the ids. The former owner's row then has this outcome. */
  readonly inherited?: "finished" | "skipped" | undefined;
  /** Its latest lease has expired. */
  readonly hasExpired?: boolean;
  /** It was replaced while it was running, so this is its last attempt. */
  readonly isReplaced?: boolean | undefined;
  /** It was cancelled while it was running. */
  readonly isCancelling?: boolean | undefined;
  /** In a queue's group: its state before its latest lease. */
  readonly leasedFrom?: Progress["state"];
  /** The outcome that the log has yet to show. With `finished`, the job is still active, but has no lease. */
  readonly owes?: "finished" | "dead" | "cancelled" | undefined;
  /** It was cancelled by a mark. See `isEnding`. */
  readonly wasMarked?: boolean;
  /** Its cancellation needs no outcome of its own. */
  readonly mayBeInSummary?: boolean | undefined;
  /** What its latest successful attempt has returned. */
  readonly result?: string;
  /** The offset of the outcome with that result, while it exists. */
  readonly outcome?: number | undefined;
}

export interface Job extends Order, Setup {
  /** `cancelled`: during its delay. */
  readonly stage: "delayed" | "cancelled" | "appended";
  /** In its partition once it is appended, and before that among the delayed records. */
  readonly offset: number;
  /** The index of the entry that has stored it there. */
  readonly index: number;
  readonly dueAtMs?: number;
  /** No later job has its id. After the erasure of that job, a redrive gives this back. */
  readonly isNewest?: boolean;
  /** `reschedule` has accepted it, and the log has yet to show its new time. */
  readonly isMoving?: boolean;
  readonly gone?: "deleted" | "erased" | undefined;
  /** No reset reaches it. An erased job stays `erased` when it is deleted. */
  readonly isBelowLowest?: boolean;
  /** A reset of the queue's group has reached it. */
  readonly wasReplayed?: boolean;
  /** The serial of the job that has replaced it. */
  readonly replacedBy?: number;
  readonly endings?: Endings;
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
  return jobsWith(model, jobId).findLast(({ isNewest }) => isNewest);
}

/** The id's newest job if the owner has not ended it, or else the newest of its earlier jobs that is redriven or marked. */
export function holderOf(model: Model, jobId: string | undefined): Job | undefined {
  return holdersOf(model, jobId)[0];
}

/** The first is the usual one. A rejected job whose record is gone holds its id until the leader has noticed that. */
export function holdersOf(model: Model, jobId: string | undefined): (Job | undefined)[] {
  const jobs = jobsWith(model, jobId);
  const earlier = jobs.filter(
    (job) => job.in[job.owner].letter !== undefined || isMarked(job.in[job.owner]),
  );
  const candidates = [
    ...earlier,
    ...jobs.filter((job) => job.isNewest && job.in[job.owner].letter === undefined),
  ];
  const holderWith = (states: readonly Progress["state"][]): Job | undefined =>
    candidates.findLast(
      (job) => isOpen(job, job.owner) || states.includes(job.in[job.owner].state),
    );
  return [holderWith(["active"]), holderWith(["active", "rejected"])];
}

/** The jobs that an id may mean. The first is the usual one. */
export function meaningsOf(model: Model, jobId: string | undefined): (Job | undefined)[] {
  const newest = newestWith(model, jobId);
  const meant = holdersOf(model, jobId).map((holder) => holder ?? newest);
  if (meant[0] === undefined || !mayBeEvicted(meant[0], meant[0].owner)) return meant;
  // After an eviction of the newest job, a redrive gives the id back to an earlier one.
  const redriven = jobsWith(model, jobId).filter((job) => job.in[job.owner].letter !== undefined);
  return [...meant, undefined, ...redriven];
}

function jobsWith(model: Model, jobId: string | undefined): Job[] {
  return model.filter((job) => jobId !== undefined && job.jobId === jobId && job.gone !== "erased");
}

/** Whether the group has outcomes, and lets tenants take turns. */
export function isInQueue({ owner, tenantConcurrency }: Setup, group: Group): boolean {
  return group === owner && tenantConcurrency !== undefined;
}

/** Undefined if the group ignores tenants. */
export function tenantIn(job: Job, group: Group): string | undefined {
  return isInQueue(job, group) ? job.tenant : undefined;
}

/** Whether the job gets no further attempt. */
export function isMarked({ isCancelling, isReplaced }: Progress): boolean {
  return isCancelling === true || isReplaced === true;
}

/** A job that was replaced, or cancelled while it ran, ends with its outcome. That waits for the read of its record. */
export function isEnding(job: Job, group: Group): boolean {
  const { owes, wasMarked = false } = job.in[group];
  return (
    wasMarked &&
    owes === "cancelled" &&
    job.stage === "appended" &&
    job.gone === undefined &&
    !isLost(job, group)
  );
}

export function isLeased(job: Job, group: Group): boolean {
  const { state, owes } = job.in[group];
  return state === "active" && owes === undefined;
}

export function isAtLimit(model: Model, job: Job, group: Group): boolean {
  if (tenantIn(job, group) === undefined) return false;
  const leased = model.filter((each) => each.tenant === job.tenant && isLeased(each, group));
  return leased.length >= (job.tenantConcurrency ?? Infinity);
}

/** Whether a tenant's job may get its turn only once the cursor or the lane of its key has reached it. */
export function mayNeedCursor(model: Model, job: Job, group: Group): boolean {
  const { hasRun = false, letter, ahead } = job.in[group];
  if (tenantIn(job, group) === undefined || (hasRun && ahead === undefined)) return false;
  if (letter !== undefined || job.wasReplayed === true || job.jobId === undefined) return true;
  const isReplayed = (each: Job): boolean =>
    each.partition === job.partition && each.wasReplayed === true;
  return job.key !== undefined && model.some(isReplayed);
}

export function isUnfinished(job: Job): boolean {
  return GROUPS.some((group) => isOpen(job, group));
}

/** Whether the group has not ended the job. */
export function isOpen(job: Job, group: Group): boolean {
  return !hasEnded(job.in[group]) && !isLost(job, group);
}

export function hasEnded({ state }: Progress): boolean {
  return ["finished", "dead", "cancelled", "skipped"].includes(state);
}

export function mayBeEvicted(job: Job, group: Group): boolean {
  const { state, mayLackRow = false } = job.in[group];
  return (job.evicts || mayLackRow) && !isOpen(job, group) && state !== "active";
}

/** A full table also evicts the row of an unfinished job, if that only lets its receipt follow it. */
export function mayLoseReceipt(job: Job): boolean {
  return job.evicts && job.jobId === undefined && job.stage === "appended";
}

/** Whether the owner has had a row for the job since it was appended. */
export function isNamed({ jobId, delayMs }: Job): boolean {
  return (jobId ?? delayMs) !== undefined;
}

/** Whether the job was erased, or the record, copy or letter from which the group would run it is gone. */
export function isLost(job: Job, group: Group): boolean {
  const { letter, isLetterGone = false, copy } = job.in[group];
  if (job.gone === "erased") return true;
  return letter === undefined ? job.gone !== undefined && copy !== "certain" : isLetterGone;
}

/** Whether the job waits or runs outside the lane of its key, and from its own record or a copy of that. */
export function isHeld(job: Job, group: Group): boolean {
  const { wasHeld = false, letter } = job.in[group];
  const isDiverted = tenantIn(job, group) !== undefined && job.stage === "appended";
  return (wasHeld || isDiverted) && letter === undefined && isOpen(job, group);
}

/** Whether only a copy is left of an unfinished job. */
export function isInCopy(job: Job, group: Group): boolean {
  return job.gone !== undefined && isHeld(job, group);
}

export function isRedriven(job: Job, group: Group): boolean {
  return job.in[group].letter !== undefined && isOpen(job, group);
}

export function isQueued(job: Job, group: Group): boolean {
  const { state } = job.in[group];
  return (state === "waiting" || state === "retrying") && !isLost(job, group);
}

/** The job's letter, unless it was redriven or discarded. */
export function lettersOf(job: Job, group: Group): readonly number[] {
  const { state, letter = 0, isLetterGone, isDiscarded } = job.in[group];
  return state === "dead" && !isLetterGone && !isDiscarded ? [letter] : [];
}

/** The states that a lookup may report. The first is the true one. */
export function statesOf(job: Job | undefined, group: Group): JobReport["state"][] {
  if (job === undefined) return ["unknown"];
  const own = ownStatesOf(job, group);
  if (isEnding(job, group)) return [...own, "waiting", "retrying"];
  const { inherited } = job.in[group];
  if (inherited === undefined) return own;
  return [...own, inherited === "skipped" ? "cancelled" : inherited];
}

function ownStatesOf(job: Job, group: Group): JobReport["state"][] {
  const { state, letter, wasHeld = false, mayBeCancelled, mayBeForgotten } = job.in[group];
  const hasName = isNamed(job) && group === job.owner && !mayLoseReceipt(job);
  const isErased = job.gone === "erased";
  const mayLackRow = isErased || mayBeEvicted(job, group);
  const isDiverted = tenantIn(job, group) !== undefined && job.stage === "appended";
  const hasRow = hasName || wasHeld || letter !== undefined;
  // A missing record has no key, so without a row the group cannot tell which lane it belongs to.
  const lacksKey = group === "key" && job.gone !== undefined;
  if (state === "active") return lacksKey && (!hasRow || isErased) ? [state, "unknown"] : [state];
  if (state === "dead") return mayLackRow ? [state, "unknown"] : [state];
  if (state === "cancelled") return isErased || mayBeForgotten ? [state, "unknown"] : [state];
  if (state === "finished") {
    const isDoubtful =
      mayBeForgotten === true || lacksKey || (isDiverted && job.gone !== undefined);
    const keepsRow = hasName || isInQueue(job, group);
    return isErased || (isDoubtful && (!keepsRow || mayLackRow)) ? [state, "unknown"] : [state];
  }
  const shown: JobReport["state"][] = state === "rejected" ? ["active"] : [];
  if (state !== "skipped" && !isLost(job, group)) return state === "rejected" ? shown : [state];
  if (hasRow && !mayLackRow) return ["cancelled", ...shown];
  // The owner's row shows another group that a deleted offset has had a job. A former owner may keep its own row.
  const mayHaveOwned = group === job.owner || job.in[group].mayLackRow === true;
  const mayShowName = isNamed(job) && (job.gone !== undefined || mayHaveOwned);
  const isShown = hasRow || isDiverted || mayBeCancelled || state === "rejected" || mayShowName;
  return ["unknown", ...(isShown ? ["cancelled" as const] : []), ...shown];
}

/** Whether the group may lease the job, if priorities are ignored. */
export function mayRun(model: Model, job: Job, group: Group): boolean {
  if (job.stage !== "appended" || !isQueued(job, group) || job.in[group].isAsleep) return false;
  const isAhead = (other: Job): boolean =>
    other.partition === job.partition &&
    placeOf(other, group) < placeOf(job, group) &&
    isOpen(other, group);
  if (waitsForId(model, job, group) || isAtLimit(model, job, group)) return false;
  return !twinsOf(model, job, group).some((other) => isLeased(other, group) || isAhead(other));
}

/** A redriven job is between two offsets. */
export function placeOf(job: Job, group: Group): number {
  const { place } = job.in[group];
  return place === undefined ? job.offset : place - 0.5;
}

export function waitsForId(model: Model, { jobId }: Job, group: Group): boolean {
  const isRunning = (other: Job): boolean => other.jobId === jobId && isLeased(other, group);
  return jobId !== undefined && model.some(isRunning);
}

/**
 * The jobs that the group must prefer to less urgent ones. A redriven job may wait for any job with its key. A job with
 * an id may wait for a running job whose record is gone, because a new leader cannot know that job's id.
 */
export function readyIn(model: Model, group: Group): Job[] {
  const hasUnknownId = model.some((job) => job.in[group].state === "active" && isLost(job, group));
  const mayWaitInLane = (job: Job): boolean =>
    mayNeedCursor(model, job, group) &&
    twinsOf(model, { ...job, tenant: undefined }, group).some((other) => isOpen(other, group));
  return model.filter(
    (job) =>
      mayRun(model, job, group) &&
      !mayWaitInLane(job) &&
      !(hasUnknownId && job.jobId !== undefined) &&
      !(isRedriven(job, group) && twinsOf(model, job, group).some((other) => isOpen(other, group))),
  );
}

export function outranks(job: Order, other: Order): boolean {
  return (URGENCY[job.partition] as number) > (URGENCY[other.partition] as number);
}

/** The other appended jobs with the same key and tenant, if the group orders them. */
export function twinsOf(model: Model, job: Job, group: Group): Job[] {
  if (group === "none" || job.key === undefined) return [];
  return model.filter(
    (each) =>
      each !== job &&
      each.key === job.key &&
      each.stage === "appended" &&
      tenantIn(each, group) === tenantIn(job, group),
  );
}

export function withProgress(job: Job, group: Group, change: Partial<Progress>): Job {
  return { ...job, in: { ...job.in, [group]: { ...job.in[group], ...change } } };
}

export function withJob(model: Model, job: Job): Model {
  return model.map((each) => (each.serial === job.serial ? job : each));
}

/** Removes what no rule reads again. No call could tell two models apart by it, so their number would keep doubling. */
export function withoutHistory(model: Model): Model {
  return model.map((job) => {
    let current = job;
    for (const group of GROUPS) {
      const { hasExpired, wasHeld, isReplaced, mayBeCancelled, ...rest } = job.in[group];
      const isFinal = rest.state === "finished" || rest.state === "cancelled";
      if (isFinal && (hasExpired || wasHeld || isReplaced || mayBeCancelled)) {
        current = { ...current, in: { ...current.in, [group]: rest } };
      }
    }
    if (job.replacedBy === undefined || !jobOf(model, job.replacedBy)) return current;
    const { replacedBy: _, ...rest } = current;
    return rest;
  });
}

export function orderIn(value: Uint8Array | null | undefined): Order {
  return JSON.parse(Buffer.from(value ?? []).toString()) as Order;
}
