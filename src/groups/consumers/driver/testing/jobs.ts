/** Calls about the jobs of a rig's group, by a client with all permissions. */
import type { JobState, ListedJob } from "#base";
import type { JobChanger } from "../jobs/job-changes.ts";
import type { JobQuery } from "../jobs/job-list.ts";
import { KEY } from "./rig.ts";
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
