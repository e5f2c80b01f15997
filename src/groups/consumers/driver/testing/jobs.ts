/** Calls about the jobs of a rig's group, by a client with all permissions. */
import type { JobState, ListedJob, ScheduleChange, ScheduleResult } from "#base";
import type { JobChanger } from "../jobs/job-changes.ts";
import type { JobQuery } from "../jobs/job-list.ts";
import { later, send } from "./delays.ts";
import { KEY, resultOf } from "./rig.ts";
import type { Rig } from "./rig.ts";

export const CALLER: JobChanger = {
  subject: "",
  mayReadLetters: () => true,
  rejection: () => undefined,
};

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
