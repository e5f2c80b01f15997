/** The order of leases within a priority: the place of a redriven job, and the turns of due and waiting jobs. */
import {
  isOpen,
  isRedriven,
  jobOf,
  mayNeedCursor,
  newestWith,
  placeOf,
  readyIn,
  tenantIn,
  twinsOf,
  withJob,
  withProgress,
} from "./model.ts";
import type { Group, Job, Model } from "./model.ts";

type Kind = "due" | "waiting";

/** Gives the jobs that a call has redriven their place, and their id if no job has it. */
export function withPlaces(before: Model, after: Model, group: Group): Model {
  const isNew = (job: Job, at: number): boolean =>
    job !== before[at] && job.in[group].place === undefined && isRedriven(job, group);
  if (!after.some(isNew)) return after;
  const ends: number[] = [0, 0, 0];
  for (const { stage, partition, offset } of before) {
    if (stage === "appended") ends[partition] = Math.max(ends[partition] ?? 0, offset + 1);
  }
  const ahead = contendersIn(before, group)
    .filter((job) => isFresh(job, group))
    .map(({ serial }) => serial);
  return after.filter(isNew).reduce((jobs, job) => {
    const placed = withProgress(job, group, { place: ends[job.partition], ahead });
    const takesId = group === job.owner && newestWith(jobs, job.jobId) === undefined;
    return withJob(jobs, takesId ? { ...placed, isNewest: true } : placed);
  }, after);
}

/** A redriven job does not wait for a job that has been held up since. Call this when such a hold can begin or end. */
export function withoutHeldUp(model: Model, group: Group): Model {
  const placed = model.filter((job) => job.in[group].ahead !== undefined);
  if (placed.length === 0) return model;
  const free = new Set(contendersIn(model, group).map(({ serial }) => serial));
  return placed.reduce((jobs, job) => {
    const ahead = job.in[group].ahead?.filter((serial) => free.has(serial));
    const heldUp = !free.has(job.serial) && { wasHeldUp: true };
    return withJob(jobs, withProgress(job, group, { ahead, ...heldUp }));
  }, model);
}

/** The jobs of its partition that were waiting when this job was redriven, and must still run before it. */
export function predecessorsOf(model: Model, job: Job, group: Group): Job[] {
  const { ahead } = job.in[group];
  if (ahead === undefined) return [];
  return contendersIn(model, group).filter(
    (other) =>
      isInSameLine(job, other, group) &&
      ahead.includes(other.serial) &&
      !mayNeedCursor(model, other, group),
  );
}

/**
 * The redriven jobs that must run before this job, because it was appended after their redrive. Without priorities,
 * it does not wait while the leader reads their letters.
 */
export function redrivenBefore(model: Model, job: Job, group: Group): Job[] {
  if (!isFresh(job, group)) return [];
  return contendersIn(model, group).filter(
    (other) =>
      isInSameLine(job, other, group) &&
      other.in[group].ahead !== undefined &&
      other.in[group].wasHeldUp !== true &&
      placeOf(other, group) < job.offset,
  );
}

/** Follows one group's leases for as long as they are granted one by one, by one leader, and during no read. */
export class Turns {
  #leader: object | undefined;
  /** The kind of the latest lease, by priority. */
  readonly #latest = new Map<number, Kind>();

  forget(): void {
    this.#latest.clear();
  }

  /** `model` is from before the lease. Returns undefined if the other kind did not compete. */
  take(
    leader: object,
    model: Model,
    group: Group,
    serial: number,
    hasPriorities: boolean,
  ): "toDue" | "toWaiting" | "unfair" | undefined {
    if (leader !== this.#leader) this.forget();
    this.#leader = leader;
    const job = jobOf(model, serial);
    if (job !== undefined && tenantIn(job, group) !== undefined) {
      this.forget();
      return undefined;
    }
    const kind = job && kindOf(job, group);
    if (job === undefined || kind === undefined) {
      this.forget();
      return undefined;
    }
    const priority = hasPriorities ? job.partition : 0;
    const last = this.#latest.get(priority);
    const hasRival = contendersIn(model, group).some(
      (other) =>
        isPeer(job, other, hasPriorities) &&
        tenantIn(other, group) === undefined &&
        (kindOf(other, group) ?? kind) !== kind,
    );
    this.#latest.set(priority, kind);
    if (!hasRival || last === undefined) return undefined;
    if (last === kind) return "unfair";
    return kind === "due" ? "toDue" : "toWaiting";
  }
}

/** The ready jobs that wait for no other job with their id or key. The manual leaves the order of such rivals open. */
export function contendersIn(model: Model, group: Group): Job[] {
  const open = model.filter((job) => isOpen(job, group));
  const hasRival = (job: Job): boolean =>
    open.some((other) => other !== job && job.jobId !== undefined && other.jobId === job.jobId) ||
    twinsOf(open, job, group).some((twin) => isRedriven(twin, group));
  return readyIn(model, group).filter((job) => !hasRival(job));
}

/** Undefined for a redriven job that waits for its place, and for a postponed one that `retryJob` has made due. */
function kindOf(job: Job, group: Group): Kind | undefined {
  const { state, ahead } = job.in[group];
  if (state === "retrying" && ahead === undefined) return "due";
  return isFresh(job, group) ? "waiting" : undefined;
}

function isFresh(job: Job, group: Group): boolean {
  const { letter, hasRun = false } = job.in[group];
  return letter === undefined && !hasRun;
}

function isInSameLine(job: Job, other: Job, group: Group): boolean {
  return other.partition === job.partition && tenantIn(other, group) === tenantIn(job, group);
}

function isPeer(job: Job, other: Job, hasPriorities: boolean): boolean {
  return !hasPriorities || other.partition === job.partition;
}
