/** Reads results from a group's outcomes topic: that of one job, and the list of finished jobs. */
import type { JobPage, JobReport, LeasedRecord, StoredOutcome } from "#base";
import { field } from "#groups/consumers/core";
import type { Group } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey, PartitionReader } from "#server/service";
import { keyHashOf } from "../dead-letters/redrives.ts";
import { read } from "../jobs/job-details.ts";
import type { JobHost } from "../jobs/job-host.ts";
import { type Finding, type JobCaller, JobView } from "../jobs/job-lookup.ts";
import { reportOf } from "../jobs/job-reference.ts";
import { invalidToken, type JobQuery, PageBuilder } from "../jobs/page-builder.ts";
import * as limits from "../limits.ts";
import { readChunk } from "../read-chunk.ts";

const TOKEN = /^o(\d{1,15})$/;
/** The outcomes that are read forwards at a time, if the next one is not in memory. */
const WINDOW_RECORDS = 128;
/** The result is the last member. The members before it are strings and numbers, which cannot contain this text. */
const RESULT_MEMBER = ',"result":';

const decoder = new TextDecoder();

interface Parsed extends Omit<StoredOutcome, "result"> {
  /** The JSON text as the worker has sent it. Parsing it could change large numbers. */
  readonly result: string | undefined;
}

/** The result of a finished job, if its outcome still exists. */
export async function resultOf(
  host: JobHost,
  { outcome }: Finding,
  { partition, offset }: JobReport,
  caller: JobCaller,
): Promise<string | undefined> {
  const stored = outcome && (await read(host, outcome.log, outcome.offset, caller));
  const parsed = parse(stored?.record);
  // The topic may have been deleted and created again.
  return parsed?.partition === partition && parsed.offset === offset ? parsed.result : undefined;
}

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
    const stored = await read(host, log, end - 1, caller);
    page.readBytes += limits.chunkRecordBytes + (stored?.record.value?.length ?? 0);
    const outcome = parse(stored?.record);
    const { partition = -1, offset = -1, id, tenant, endedAt = 0 } = outcome ?? {};
    const source = group.partitions[partition];
    if (outcome?.state !== "finished" || source === undefined) continue;
    if (query.tenant !== undefined && query.tenant !== tenant) continue;
    const jobs = findPartition(deps.topics, { topic: key.topic, partition });
    const job = await read(host, jobs, offset, caller);
    const isCurrent = await host.whenCommitted(() => {
      const row = source.rows.get(offset);
      const position = {
        log: jobs,
        offset,
        hasReceipt: true,
        isPassed: true,
        content: keyHashOf(job?.record.key),
      };
      const found = new JobView(host.groups, key, caller).look(position);
      const hasMoved = typeof found === "object" && found.mayHaveEnded !== undefined;
      return row === undefined
        ? !hasMoved
        : group.rows.get(row, field.TIME_MS) === endedAt && !hasMoved;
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

function parse(record: Pick<LeasedRecord, "value"> | undefined): Parsed | undefined {
  const text = decoder.decode(record?.value ?? undefined);
  const at = text.indexOf(RESULT_MEMBER);
  try {
    const head = JSON.parse(at < 0 ? text : `${text.slice(0, at)}}`) as StoredOutcome;
    return { ...head, result: at < 0 ? undefined : text.slice(at + RESULT_MEMBER.length, -1) };
  } catch {
    return undefined;
  }
}
