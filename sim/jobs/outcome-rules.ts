/** What the outcomes and the totals of a queue's group must say about the endings in the model. */
import type { JobReport, JobStats, StoredOutcome } from "../../src/base/index.ts";
import { hasEnded, isInQueue, isLost, withJob, withProgress } from "./model.ts";
import type { Endings, Group, Job, Model, Progress } from "./model.ts";

export type Totals = Pick<JobStats, "finished" | "dead" | "cancelled">;

export interface Outcome extends StoredOutcome {
  readonly key: string | undefined;
  /** Its offset in the outcomes topic. */
  readonly at: number;
}

const NO_ENDINGS: Endings = { finished: 0, dead: 0, cancelled: 0, doubtful: 0 };

/** Counts an ending, if the group is a queue's. */
export function withEnding(job: Job, group: Group, kind: keyof Endings): Job {
  if (!isInQueue(job, group)) return job;
  const { endings = NO_ENDINGS } = job;
  return { ...job, endings: { ...endings, [kind]: endings[kind] + 1 } };
}

/** The outcome finishes a job, so every response must agree with the order of the outcomes. */
export function recorded(model: Model, outcome: Outcome): Model[] {
  const { state, count, at, result } = outcome;
  // `allowsTotals` checks the summaries.
  if (state === "cancelled" && count !== undefined) return [model];
  if (state !== "finished" && result !== undefined) return [];
  return model.flatMap((job) => {
    const { owner } = job;
    const progress = job.in[owner];
    const isMeant = count === undefined ? describes(outcome, job) : count === 1 && lacksRecord(job);
    if (!isMeant || progress.owes !== state) return [];
    const settled = withProgress(job, owner, { owes: undefined, mayBeInSummary: undefined });
    if (state !== "finished") return [withJob(model, settled)];
    if (count === undefined && result !== progress.result) return [];
    const finished: Progress = {
      state,
      outcome: count === undefined ? at : undefined,
      place: undefined,
      ahead: undefined,
      wasHeldUp: undefined,
    };
    return [withJob(model, withEnding(withProgress(settled, owner, finished), owner, state))];
  });
}

function describes({ id, key, tenant, partition, offset }: Outcome, job: Job): boolean {
  const isHere =
    job.stage === "appended"
      ? partition === job.partition && offset === job.offset
      : offset === undefined;
  return isHere && id === job.jobId && key === job.key && tenant === job.tenant;
}

/** Whether no ending lacks its outcome. That of a job without a record cannot describe it. */
export function isSettled(model: Model): boolean {
  return model.every((job) => {
    const { owes, mayBeInSummary = false } = job.in[job.owner];
    return owes === undefined || (owes === "cancelled" && (mayBeInSummary || lacksRecord(job)));
  });
}

function lacksRecord(job: Job): boolean {
  return job.gone !== undefined || isLost(job, job.owner);
}

export function withoutOutcomes(model: Model, has: (offset?: number) => boolean): Model {
  return model.map((job) =>
    has(job.in[job.owner].outcome) ? withProgress(job, job.owner, { outcome: undefined }) : job,
  );
}

/** A skipped or lost job counts as cancelled only if it had a row. */
export function allowsTotals(model: Model, totals: Totals): boolean {
  const sum = (kind: keyof Endings): number =>
    model.reduce((total, { endings }) => total + (endings?.[kind] ?? 0), 0);
  const lost = model.filter((job) => isLost(job, job.owner) && !hasEnded(job.in[job.owner]));
  const excess = totals.cancelled - sum("cancelled");
  return (
    totals.finished === sum("finished") &&
    totals.dead === sum("dead") &&
    excess >= 0 &&
    excess <= sum("doubtful") + lost.length
  );
}

/** `isNeeded`: the report must have the result, unless the outcome or the row is gone. */
export function allowsResult(
  job: Job | undefined,
  group: Group,
  { state, result }: JobReport,
  isNeeded: boolean,
): boolean {
  if (job === undefined || state !== "finished" || job.gone === "erased") return !result;
  const { outcome, result: own } = job.in[group];
  if (result) return result === JSON.stringify(own);
  return !isNeeded || outcome === undefined || job.evicts;
}
