/** Names the situations that a run has reached, for `RunResult.counts`. `model` is the one from before the step. */
import type { GetJobResponse, ScheduleResult } from "../../src/base/index.ts";
import {
  GROUPS,
  holderOf,
  isAtLimit,
  isHeld,
  isInCopy,
  isOpen,
  isQueued,
  isRedriven,
  isUnfinished,
  jobOf,
  newestWith,
  outranks,
  placeOf,
  readyIn,
  twinsOf,
  waitsForId,
} from "./model.ts";
import type { Group, Job, Model, Order } from "./model.ts";
import { predecessorsOf } from "./order-rules.ts";
import { resolve } from "./rules.ts";
import type { Reference } from "./rules.ts";

export type Reached = Readonly<Record<string, boolean>>;

export function ofStep(model: Model, states: readonly Model[]): Reached {
  const old = new Set(model);
  const changed = states[0]?.filter((job) => !old.has(job)) ?? [];
  const some = (holds: (before: Job, after: Job) => boolean): boolean =>
    changed.some((after) => holds(jobOf(model, after.serial) ?? after, after));
  return {
    steps: true,
    uncertainSteps: states.length > 1,
    releases: some((before, after) => before.stage === "delayed" && after.stage === "appended"),
    deletedEnded: some(
      (before, { gone }) => !before.gone && !isUnfinished(before) && gone === "deleted",
    ),
    erasedDelayed: some((before, { gone }) => before.stage === "delayed" && gone !== before.gone),
    passedCopies: some((before, after) =>
      GROUPS.some((group) => !isInCopy(before, group) && isInCopy(after, group)),
    ),
    "copy.erased": some(
      (before, { gone }) =>
        gone === "erased" &&
        GROUPS.some((group) => isHeld(before, group) && before.in[group].copy !== undefined),
    ),
    "copy.skipped": some((before, after) =>
      GROUPS.some((group) => isInCopy(before, group) && after.in[group].state === "skipped"),
    ),
    "copy.dead": some((before, after) =>
      GROUPS.some((group) => isInCopy(before, group) && after.in[group].state === "dead"),
    ),
    resetRedriven: some((before, after) =>
      GROUPS.some((group) => isRedriven(before, group) && after.in[group].letter === undefined),
    ),
    resetCancelled: some((before, after) =>
      GROUPS.some((group) => before.in[group].state === "cancelled" && isOpen(after, group)),
    ),
  };
}

export function ofResult(
  model: Model,
  { serial, jobId, replace }: Order,
  result: ScheduleResult,
): Reached {
  if (jobId === undefined) return { deduplicated: result.duplicate };
  const own = jobOf(model, serial);
  if (own !== undefined) {
    return {
      retriesAfterEnd: !isUnfinished(own),
      retriesAfterReuse: newestWith(model, jobId) !== own,
    };
  }
  const last = model.findLast((job) => job.jobId === jobId);
  if (last === undefined) return {};
  const { owner } = last;
  const isHolding = isOpen(last, owner);
  if (result.duplicate) {
    const holder = holderOf(model, jobId);
    return {
      duplicates: true,
      "heldBy.earlierJob": holder !== undefined && holder !== last,
      "heldBy.deletedJob": holder === last && last.gone === "deleted" && !isHolding,
      "heldBy.race": holder === undefined,
      "heldBy.delay": last.stage === "delayed",
      "heldBy.copy": isInCopy(last, owner),
      "heldBy.redrive": isRedriven(last, owner),
    };
  }
  if (replace === true && isHolding) {
    return { [`replace.${last.stage === "delayed" ? "delayed" : last.in[owner].state}`]: true };
  }
  if (isHolding) return { "freedBy.race": true };
  const isLost = isOpen({ ...last, gone: undefined }, owner);
  return {
    [`freedBy.${isLost ? last.gone : last.in[owner].state}`]: true,
    "freedBy.ownerAlone": isUnfinished(last),
  };
}

export function ofReport(
  model: Model,
  group: Group,
  reference: Reference,
  { status: { state, error = "" }, record }: GetJobResponse,
): Reached {
  const { serial, sent } = reference;
  const meant = resolve(model, reference);
  const job = jobOf(model, serial ?? -1);
  const isLost = serial !== undefined && job === undefined;
  const isReplacement = ({ stage, partition, offset }: Job): boolean =>
    stage === "appended" && partition === sent.partition && offset === sent.offset;
  return {
    [`state.${state}`]: true,
    [`record.${meant?.stage === "delayed" ? "delayed" : state}`]: Boolean(record),
    "record.redriven": Boolean(record) && meant !== undefined && isRedriven(meant, group),
    "record.copy": Boolean(record) && meant !== undefined && isInCopy(meant, group),
    "reason.deleted": state === "cancelled" && error.includes("deleted"),
    "reason.skipped": state === "cancelled" && error.includes("moved past"),
    deadWithoutLetter: state === "dead" && meant?.in[group].isLetterGone === true,
    evictedById: serial === undefined && state === "unknown" && meant?.evicts === true,
    deadById: serial === undefined && state === "dead",
    deadByIdWithoutRecord: serial === undefined && state === "dead" && meant?.gone === "deleted",
    receiptsAfterReuse: sent.offset === undefined && (newestWith(model, job?.jobId) ?? job) !== job,
    lostDelayedJobs: isLost && sent.offset === undefined,
    replacedJobs: isLost && model.some(isReplacement),
  };
}

export function ofChange(
  job: Job | undefined,
  group: Group,
  method: string,
  response: boolean | undefined,
): Reached {
  if (job === undefined || response === undefined) return {};
  const { state } = job.in[group];
  if (!response) return {};
  if (state === "waiting" && job.in[group].isAsleep) return { [`${method}.postponed`]: true };
  const kind = job.stage === "delayed" ? "delayed" : isRedriven(job, group) ? "redriven" : state;
  return { [`${method}.${kind}`]: true };
}

/** `job` is the first that the poll has leased. */
export function ofPoll(
  model: Model,
  job: Job | undefined,
  group: Group,
  hasPriorities: boolean,
): Reached {
  const queued = model.filter((each) => isQueued(each, group));
  const place = job?.in[group].ahead === undefined ? Infinity : placeOf(job, group);
  const isLater = (other: Job): boolean =>
    other.partition === job?.partition && placeOf(other, group) > place;
  const later = hasPriorities ? readyIn(model, group).filter(isLater) : [];
  return {
    idsTakeTurns: queued.some((each) => waitsForId(model, each, group)),
    "tenants.atLimit": queued.some((each) => isAtLimit(model, each, group)),
    redrivenWaits: queued.some((each) => predecessorsOf(model, each, group).length > 0),
    "copy.leased": job !== undefined && isInCopy(job, group),
    redrivenKeepsPlace: later.length > 0,
    redrivenKeepsPlaceAfterRedrive: later.some((other) => isRedriven(other, group)),
    ...(hasPriorities && job !== undefined && ofPriority(model, job, group)),
  };
}

function ofPriority(model: Model, job: Job, group: Group): Reached {
  const overtakes = readyIn(model, group).some((other) => outranks(job, other));
  const waitsForKey = (other: Job): boolean =>
    isQueued(other, group) &&
    twinsOf(model, other, group).some(
      (twin) => twin.in[group].state === "active" && twin.partition !== other.partition,
    );
  return {
    overtakes,
    redrivenOvertakes: overtakes && isRedriven(job, group),
    keysAtTwoPriorities: model.some(waitsForKey),
  };
}
