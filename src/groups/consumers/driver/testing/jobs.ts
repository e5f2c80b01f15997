/** Calls about the jobs of a rig's group, by a client with all permissions. */
import assert from "node:assert/strict";
import type {
  JobPosition,
  JobReport,
  JobState,
  Lease,
  ListedJob,
  ScheduleChange,
  ScheduleResult,
  StoredOutcome,
  WorkRequest,
  WorkSettings,
} from "#base";
import type { Group } from "#groups/consumers/core";
import type { JobChanger } from "../jobs/job-changes.ts";
import type { JobQuery } from "../jobs/job-list.ts";
import * as limits from "../limits.ts";
import type { ConsumersOptions } from "../options.ts";
import { later, send } from "./delays.ts";
import { KEY, resultOf, textOf } from "./rig.ts";
import type { Rig } from "./rig.ts";
import { outcomesTopicOf } from "#base";
import { jobIdIn } from "../adding/job-headers.ts";

export const CALLER: JobChanger = {
  subject: "",
  mayReadLetters: () => true,
  rejection: () => undefined,
};

/** With room for 16 rows, one topic's share is 14. */
export function withRoomFor(jobIdsMax: number): Partial<ConsumersOptions> {
  return { delayLimits: { ...limits.delays, jobIdsMax } };
}

export async function groupOf(rig: Rig, group: string = KEY.group): Promise<Group> {
  return (await rig.consumers.jobs()).groupOf({ ...KEY, group }) ?? assert.fail("the group exists");
}

export async function reportOf(
  rig: Rig,
  job: JobPosition,
  group: string = KEY.group,
): Promise<JobReport> {
  return (await rig.consumers.jobs()).stateOf({ ...KEY, group }, job, CALLER);
}

/** The errors of the group's first lanes and held jobs. */
export async function errorsOf(rig: Rig, countMax = 10): Promise<string[]> {
  const table = await rig.consumers.loaded();
  const { lanes = [] } = table.describe(KEY, countMax) ?? {};
  return table.errorsAt(
    KEY,
    lanes.map(({ partition, offset }) => ({ topic: KEY.topic, partition, offset })),
    "",
  );
}

export async function statesOfIds(rig: Rig, ...ids: string[]): Promise<string> {
  const reports = await Promise.all(ids.map((jobId) => reportOf(rig, { jobId })));
  return reports.map(({ state }) => state).join(" ");
}

export async function retry(rig: Rig, job: JobPosition): Promise<boolean> {
  return (await rig.consumers.jobs()).retry(KEY, job, CALLER);
}

export async function cancelAll(rig: Rig, ...offsets: number[]): Promise<boolean[]> {
  const jobs = await rig.consumers.jobs();
  return Promise.all(offsets.map((offset) => jobs.cancel(KEY, { offset }, CALLER)));
}

/** The states of all jobs in the first partition. */
export async function statesOf(rig: Rig): Promise<string> {
  const jobs = await rig.consumers.jobs();
  const length = rig.topics.partition({ topic: KEY.topic, partition: 0 })?.highWatermark ?? 0;
  const reports = Array.from({ length }, (_, offset) => jobs.stateOf(KEY, { offset }, CALLER));
  return (await Promise.all(reports)).map(({ state }) => state).join(" ");
}

export async function listAll(
  rig: Rig,
  state: JobState,
  query: Partial<JobQuery> = {},
): Promise<ListedJob[]> {
  const jobs = await rig.consumers.jobs();
  const all: ListedJob[] = [];
  let after = "";
  do {
    const page = await jobs.list(KEY, { state, after, ...query }, CALLER);
    all.push(...page.jobs);
    after = page.next;
  } while (after !== "");
  return all;
}

export async function addJob(
  rig: Rig,
  jobId: string,
  fields: ScheduleChange = {},
): Promise<ScheduleResult> {
  const [result] = await send(rig, [later("job", { jobId, ...fields })]);
  return result as ScheduleResult;
}

/** Adds the jobs with the ids `<prefix>0`, `<prefix>1` and so on. */
export function addJobs(
  rig: Rig,
  prefix: string,
  length: number,
  fields: ScheduleChange = {},
): Promise<ScheduleResult[]> {
  return send(
    rig,
    Array.from({ length }, (_, at) => later("job", { jobId: `${prefix}${at}`, ...fields })),
  );
}

/** Finishes up to `count` of the group's next jobs. */
export async function finish(rig: Rig, count = 100, group: string = KEY.group): Promise<void> {
  const leases = await rig.lease({ group, maxLeases: count, waitMs: 30_000 });
  await rig.work({ group, results: leases.map((lease) => resultOf(lease)) });
}

/** The offset of the job that holds the id. If there is none, this adds a job with that id. */
export async function holderOf(rig: Rig, jobId: string): Promise<number | undefined> {
  const { duplicate, offset } = await addJob(rig, jobId);
  return duplicate ? offset : undefined;
}

/** Rejects the group's next jobs, and waits for their dead letters. */
export async function die(rig: Rig, count = 1, group: string = KEY.group): Promise<void> {
  const leases = await rig.lease({ group, maxLeases: count, waitMs: 30_000 });
  await rig.work({ group, results: leases.map((lease) => resultOf(lease, "reject")) });
  const jobs = await rig.consumers.jobs();
  await rig.until(() => jobs.groupOf({ ...KEY, group })?.doomed.first === undefined);
  await rig.pass(0);
}

/** Makes the rig's group that of a queue. */
export async function openQueue(rig: Rig, settings: WorkSettings = {}): Promise<void> {
  await rig.work({ settings: { queue: true, ...settings } });
}

/** Leases up to `count` jobs of a queue. */
export function leaseJobs(
  rig: Rig,
  count: number,
  settings: WorkSettings = {},
  fields: Partial<WorkRequest> = {},
): Promise<readonly Lease[]> {
  return rig.lease({ maxLeases: count, settings: { queue: true, ...settings }, ...fields });
}

export function idsOf(leases: readonly Lease[]): string {
  return leases.flatMap(({ records }) => records.map(jobIdIn)).join(" ");
}

export async function outcomesIn(rig: Rig): Promise<StoredOutcome[]> {
  const records = await rig.read(outcomesTopicOf({ topic: KEY.topic, name: KEY.group }));
  return records.map(({ value }) => JSON.parse(textOf(value) ?? "") as StoredOutcome);
}

export async function cancelId(rig: Rig, jobId: string): Promise<boolean> {
  return (await rig.consumers.jobs()).cancel(KEY, { jobId }, CALLER);
}
