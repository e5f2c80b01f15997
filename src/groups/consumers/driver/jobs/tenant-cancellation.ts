/** Cancels a tenant's jobs in one state. A list finds them, because the records without a row can have a tenant too. */
import type { CancellableState, JobReport } from "#base";
import { NO_ROW, rangeOf, transitions } from "#groups/consumers/core";
import type { Group } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey } from "#server/service";
import { delayedRowOf } from "../adding/claims.ts";
import { decodeDelayReceipt } from "../adding/tickets.ts";
import { keyHashOf, settle } from "../dead-letters/redrives.ts";
import { stopJob } from "./job-changes.ts";
import type { JobHost } from "./job-host.ts";
import { JobList, type JobQuery } from "./job-list.ts";
import { type Finding, type JobCaller, JobView } from "./job-lookup.ts";

const PAGE_JOBS = 1_000;
const QUERIES = {
  waiting: { state: "waiting", only: "queued" },
  delayed: { state: "waiting", only: "delayed" },
  retrying: { state: "retrying" },
  dead: { state: "dead", allLetters: true },
} as const;

/** Yields a change for each page. Run it in a command; it returns the number of jobs that it has stopped. */
export async function* tenantCancellations(
  host: JobHost,
  group: Group,
  { state, tenant }: { readonly state: CancellableState; readonly tenant: string },
  caller: JobCaller,
): AsyncGenerator<() => number, void> {
  const { groups } = host;
  const key: ConsumerKey = { group: group.name, topic: group.topic };
  const stop = (view: JobView, status: JobReport, keyHash: number): boolean => {
    const { partition, offset, noPosition, receipt = "" } = status;
    if (noPosition === true) {
      const topic = { id: group.topicId, name: group.topic };
      const row = delayedRowOf(groups, topic, decodeDelayReceipt(receipt));
      if (row !== NO_ROW) transitions.requestCancel(groups.core.context.groupOf(row), row);
      return row !== NO_ROW;
    }
    const log = findPartition(groups.deps.topics, { topic: group.topic, partition });
    const found = view.look({ log, offset, content: keyHash, isPassed: true });
    return typeof found === "object" && stateOf(found) === state && stopJob(groups, group, found);
  };
  let after = "";
  do {
    const query: JobQuery = { ...QUERIES[state], tenant, after, limit: PAGE_JOBS };
    const { jobs, next } = await new JobList(host, key, query, caller).page();
    after = next;
    if (jobs.length === 0) continue;
    yield () => {
      const discard = jobs.map(({ status }) => rangeOf(status.letterOffset ?? -1));
      if (state === "dead") return settle(groups, group, { discard }).discarded;
      const view = new JobView(groups, key, caller);
      return jobs.filter((job) => stop(view, job.status, keyHashOf(job.key))).length;
    };
  } while (after !== "");
}

function stateOf({ state, nextAttemptAtMs = 0 }: Finding): string {
  return state === "waiting" && nextAttemptAtMs > 0 ? "delayed" : state;
}
