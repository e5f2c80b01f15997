/** What the deletion of a group and a change of the owner group do to the model. */
import {
  hasEnded,
  isNamed,
  isOpen,
  lettersOf,
  mayBeEvicted,
  WAITING,
  withProgress,
} from "./model.ts";
import type { Group, Job, Model, Progress } from "./model.ts";

export function otherThan(group: Group): Group {
  return group === "key" ? "none" : "key";
}

/** Each id takes the state that its job has in the new owner. */
export function withOwner(model: Model, owner: Group): Model {
  return model.map((job) => (job.owner === owner ? job : { ...handedOver(job, owner), owner }));
}

/** The group is deleted, and a worker creates it again. It has no dead letters, and begins at the lowest offsets. */
export function recreated(model: Model, group: Group): Model {
  return withOwner(model, otherThan(group)).map((job) => {
    if (job.stage !== "appended") return job;
    return {
      ...job,
      in: { ...job.in, [group]: job.isBelowLowest ? { state: "skipped" } : WAITING },
    };
  });
}

/** The model does not know which rows were evicted, so no job that can still run may depend on that. */
export function canFollowHandover(model: Model, to: Group): boolean {
  const isDoubtful = (job: Job): boolean =>
    canRun(job, to) && (mayBeEvicted(job, job.owner) || mayBeEvicted(job, to));
  return !model.some((job) => job.owner !== to && isNamed(job) && isDoubtful(job));
}

function canRun(job: Job, group: Group): boolean {
  return isOpen(job, group) || lettersOf(job, group).length > 0;
}

function handedOver(job: Job, to: Group): Job {
  const from = job.owner;
  if (!isNamed(job)) return job;
  let named = job;
  if (mayBeForgotten(job, to)) {
    named = withProgress(job, to, { mayLackRow: true, inherited: outcomeFrom(job, from) });
  } else if (mayBeEvicted(job, from)) {
    named = withProgress(job, to, { mayLackRow: true });
  }
  // The former owner keeps only the rows of its held jobs, and of the dead ones that can be redriven.
  return canRun(job, from) ? named : withProgress(named, from, { mayLackRow: true });
}

function mayBeForgotten(job: Job, group: Group): boolean {
  const { state, mayBeForgotten: isPassed = false } = job.in[group];
  // A lane that passes missing records cannot tell which of them had its key.
  if (state === "finished") return isPassed || (group === "key" && job.gone !== undefined);
  if (state === "cancelled") return isPassed;
  if (state === "dead") return mayBeEvicted(job, group);
  return state !== "active" && !isOpen(job, group);
}

function outcomeFrom(job: Job, owner: Group): Progress["inherited"] {
  const { state, inherited } = job.in[owner];
  if (state === "finished" || inherited === "finished") return "finished";
  return hasEnded(job.in[owner]) ? undefined : "skipped";
}
