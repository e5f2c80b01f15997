/** The result of `add`, which identifies its job by the receipt of the append. */
import { describeValue, rejected } from "#base";
import type { ScheduleResult } from "#base";
import type { JobReference } from "../jobs/job-types.ts";
import type { AddedJob } from "./types.ts";

/** Follows the prefix. A delayed job has no position. Applications store references, so the format must not change. */
const REFERENCE = /^(?:(\d{1,4}):(\d{1,15}):)?([\w.-]+)$/;

/** One entry can add jobs to several queues, so a receipt and a position do not identify the queue. */
function prefixOf(topic: string): string {
  return `proglog:${topic}:`;
}

export function addedJob(topic: string, id: string, result: ScheduleResult): AddedJob {
  const { duplicate, partition = 0, offset, receipt } = result;
  const job = { id, duplicate };
  if (!receipt) return job;
  const position = offset === undefined ? "" : `${partition}:${offset}:`;
  // The reference is not enumerable, so that logs and comparisons show only the outcome of the call.
  return Object.defineProperties(job, {
    reference: { value: prefixOf(topic) + position + receipt },
    toJSON: { value: withReference },
  });
}

function withReference(this: AddedJob): object {
  return { ...this, reference: this.reference };
}

/** Undefined unless `job` is a result of this topic's `add`, or has the `reference` of one. */
export function referenceOfAdded(topic: string, job: object): JobReference | undefined {
  const { reference } = job as { readonly reference?: unknown };
  const prefix = prefixOf(topic);
  if (typeof reference !== "string" || !reference.startsWith(prefix)) return undefined;
  const [, partition, offset, receipt] = REFERENCE.exec(reference.slice(prefix.length)) ?? [];
  if (receipt === undefined) {
    throw rejected(
      `"reference" must be the unchanged string that add() returned, not ${describeValue(reference)}`,
    );
  }
  if (offset === undefined) return { receipt };
  return { partition: Number(partition), offset: Number(offset), receipt };
}
