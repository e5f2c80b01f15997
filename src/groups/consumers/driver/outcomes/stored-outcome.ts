/** Reads a record of an outcomes topic. */
import type { JobReport, StoredOutcome } from "#base";
import type { Finding, JobCaller } from "../jobs/job-lookup.ts";
import { readRecord, type Stored } from "../read-chunk.ts";
import type { RecordCache } from "../record-cache.ts";

/** The result is the last member. The members before it are strings and numbers, which cannot contain this text. */
const RESULT_MEMBER = ',"result":';

const decoder = new TextDecoder();

interface Parsed extends Omit<StoredOutcome, "result"> {
  /** The JSON text as the worker has sent it. Parsing it could change large numbers. */
  readonly result: string | undefined;
}

/** The result of a finished job, if its outcome still exists. */
export async function resultOf(
  cache: RecordCache,
  { outcome }: Finding,
  { partition, offset }: JobReport,
  caller: JobCaller,
): Promise<string | undefined> {
  const stored = outcome && (await readRecord(cache, outcome.log, outcome.offset, caller));
  const parsed = parseOutcome(stored);
  // The topic may have been deleted and created again.
  return parsed?.partition === partition && parsed.offset === offset ? parsed.result : undefined;
}

export function parseOutcome(stored: Stored | undefined): Parsed | undefined {
  const text = decoder.decode(stored?.record.value ?? undefined);
  const at = text.indexOf(RESULT_MEMBER);
  try {
    const head = JSON.parse(at < 0 ? text : `${text.slice(0, at)}}`) as StoredOutcome;
    return { ...head, result: at < 0 ? undefined : text.slice(at + RESULT_MEMBER.length, -1) };
  } catch {
    return undefined;
  }
}
