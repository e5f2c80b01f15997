/** Lists the finished jobs of a group that stores outcomes. */
import type { JobPage } from "#base";

import type { Group } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey, PartitionReader } from "#server/service";
import { keyHashOf } from "../dead-letters/redrives.ts";
import type { JobHost } from "../jobs/job-host.ts";
import { type Finding, type JobCaller, JobView } from "../jobs/job-lookup.ts";
import { reportOf } from "../jobs/job-reference.ts";
import { invalidToken, type JobQuery, PageBuilder } from "../jobs/page-builder.ts";
import * as limits from "../limits.ts";
import { readChunk, readRecord } from "../read-chunk.ts";
import { parseOutcome } from "./stored-outcome.ts";

const TOKEN = /^o(\d{1,15})$/;
/** The outcomes that are read forwards at a time, if the next one is not in memory. */
const WINDOW_RECORDS = 128;

/** Lists finished jobs, latest ending first. A job that a reset has replayed is listed once it has finished again. */
export async function finishedPage(
  host: JobHost,
  key: ConsumerKey,
  { group, log }: { readonly group: Group; readonly log: PartitionReader },
  query: JobQuery,
  caller: JobCaller,
): Promise<JobPage> {
  const { cache, deps } = host.groups;
  const after = query.after ? TOKEN.exec(query.after)?.[1] : Infinity;
  if (after === undefined) throw invalidToken();
  const page = new PageBuilder(host, key.topic, query);
  const options = { readBytes: limits.chunkBytesMax, sender: caller };
  let end = Math.min(Number(after), log.stableOffset);
  for (; end > log.lowestOffset && !page.isFull; end--) {
    if (cache.peek(log, end - 1) === undefined) {
      await readChunk(cache, log, Math.max(log.lowestOffset, end - WINDOW_RECORDS), options);
    }
    const stored = await readRecord(cache, log, end - 1, caller);
    page.readBytes += limits.chunkRecordBytes + (stored?.record.value?.length ?? 0);
    const outcome = parseOutcome(stored);
    const { partition = -1, offset = -1, id, tenant, endedAt = 0 } = outcome ?? {};
    if (outcome?.state !== "finished" || group.partitions[partition] === undefined) continue;
    if (query.tenant !== undefined && query.tenant !== tenant) continue;
    const jobs = findPartition(deps.topics, { topic: key.topic, partition });
    const job = await readRecord(cache, jobs, offset, caller);
    const content = keyHashOf(job?.record.key);
    const isCurrent = await host.whenCommitted(() => {
      const found = new JobView(host.groups, key, caller).look({
        log: jobs,
        offset,
        content,
        isPassed: true,
      });
      const { state, endedAtMs = endedAt } = found as Finding;
      return (state === "finished" || state === "unknown") && endedAtMs === endedAt;
    });
    if (job === undefined || !isCurrent || !page.matches(id, job.record)) continue;
    const { startedAt: startedAtMs, attempts, addedAt, result } = outcome;
    const finding = { state: "finished", startedAtMs, endedAtMs: endedAt, attempts } as Finding;
    const report = reportOf(finding, { partition, offset }, id);
    page.add(
      { ...report, ...(addedAt && { addedAtMs: addedAt }), ...(result && { result }) },
      job.record,
      job.isWhole,
    );
  }
  return { jobs: page.jobs, next: end > log.lowestOffset ? `o${end}` : "" };
}
