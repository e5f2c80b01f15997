/** Names the situations that a run has reached, for `RunResult.counts`. `model` is the one from before the step. */
import type { GetJobResponse, ScheduleResult } from "../../src/base/index.ts";
import {
  GROUPS,
  HIGH,
  holderOf,
  isOpen,
  isQueued,
  isRedriven,
  isUnfinished,
  jobOf,
  newestWith,
  outranks,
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
    resetCancelled: some((before, after) =>
      GROUPS.some((group) => before.in[group].state === "cancelled" && isOpen(after, group)),
    ),
  };
}

export function ofResult(model: Model, { serial, jobId }: Order, result: ScheduleResult): Reached {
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
  const open = GROUPS.filter((group) => isOpen(last, group));
  if (result.duplicate) {
    const holder = holderOf(model, jobId);
    return {
      duplicates: true,
      "heldBy.earlierJob": holder !== undefined && holder !== last,
      "heldBy.deletedJob": holder === last && last.gone === "deleted" && open.length === 0,
      "heldBy.race": holder === undefined,
      "heldBy.delay": last.stage === "delayed",
      "heldBy.oneGroup": open.length === 1,
      "heldBy.redrive": open.length > 0 && open.every((group) => isRedriven(last, group)),
    };
  }
  if (open.length > 0) return { "freedBy.race": true };
  if (isUnfinished({ ...last, gone: undefined })) return { [`freedBy.${last.gone}`]: true };
  return Object.fromEntries(GROUPS.map((group) => [`freedBy.${last.in[group].state}`, true]));
}

export function ofReport(
  model: Model,
  group: Group,
  reference: Reference,
  { status: { state }, record }: GetJobResponse,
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
  if (!response) return { activeNotCancelled: method === "cancel" && state === "active" };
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
  const place = job?.in[group].place;
  const isLater = ({ partition, offset }: Job): boolean =>
    partition === job?.partition && offset >= (place?.ends[partition] ?? Infinity);
  const isRedrivenLater = (other: Job): boolean =>
    other.in[group].place?.ends.some((end, at) => end > (place?.ends[at] ?? Infinity)) === true;
  const isBound = hasPriorities && place !== undefined && job?.partition !== HIGH;
  const keepsPlace = isBound && readyIn(model, group).some(isLater);
  return {
    idsTakeTurns: queued.some((each) => waitsForId(model, each, group)),
    redrivenWaits: queued.some(
      (each) => predecessorsOf(model, each, group, hasPriorities).length > 0,
    ),
    redrivenFromCopy: job?.in[group].copiedLetter !== undefined,
    redrivenKeepsPlace: keepsPlace,
    redrivenKeepsPlaceAfterRedrive: keepsPlace && queued.some(isRedrivenLater),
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
