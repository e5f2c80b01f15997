/** Converts the options of `add` to a record. A job's own retry settings travel in headers, which a redrive keeps. */
import {
  checkPriority,
  checkTenant,
  limits,
  needsPriorities,
  PRIORITY_PARTITIONS,
  rejected,
  withFields,
} from "#base";
import type { Priority, ProducerRecord, ScheduleChange, ScheduleResult } from "#base";
import type { Delivery } from "../worker/consumer-types.ts";
import { ATTEMPTS_MAX, mustBe } from "../worker/options.ts";
import { newId } from "./job-ids.ts";
import { checkQueueRetries, type Names } from "./mistakes.ts";
import type { QueueContext } from "./ports.ts";
import type { AddOptions, Backoff } from "./types.ts";

export const JOB_OPTIONS: Names = {
  id: true,
  priority: true,
  replace: true,
  tenant: true,
  key: true,
  delayMs: true,
  at: true,
  attempts: true,
  backoff: true,
};

const ATTEMPTS_HEADER = "proglog-job-attempts";
/** `<delayMsMin>-<delayMsMax>`, in which either number can be missing. */
const BACKOFF_HEADER = "proglog-job-backoff";

export interface JobFields extends Pick<
  AddOptions,
  "priority" | "key" | "tenant" | "replace" | "delayMs" | "at"
> {
  readonly jobId: string;
  readonly headers: ProducerRecord["headers"];
}

/** The caller checks the names of the options. */
export function fieldsOf(options: AddOptions): JobFields {
  const { id, priority, key, tenant, replace, delayMs, at, attempts, backoff } = options;
  if (key !== undefined && typeof key !== "string") throw mustBe("key", "a string", key);
  checkPriority(priority);
  checkTenant(tenant);
  if (replace !== undefined && typeof replace !== "boolean") {
    throw mustBe("replace", "true or false", replace);
  }
  if (replace === true && id === undefined) {
    throw rejected('"replace" needs the option "id", which names the job to replace');
  }
  const hasRetries = attempts !== undefined || backoff !== undefined;
  return {
    jobId: newId(id),
    priority,
    key,
    tenant,
    replace: replace === true ? true : undefined,
    headers: hasRetries ? retryHeaders(attempts, backoff) : undefined,
    // A job that is due now needs no pending record, and so keeps its place among the others.
    delayMs: typeof delayMs === "number" && delayMs <= 0 && at === undefined ? undefined : delayMs,
    at,
  };
}

export interface NewChange {
  readonly change: ScheduleChange;
  readonly priority: Priority | undefined;
}

/** Sends new jobs, each to the partition of its priority. */
export function submitJobs(
  queue: QueueContext,
  jobs: readonly NewChange[],
  signal: AbortSignal | undefined,
): Promise<readonly ScheduleResult[]> {
  const { changes, priorities } = queue.ports;
  const priority = jobs.find((job) => needsPriorities(job.priority))?.priority;
  const submit = (
    applies: boolean,
    assumesPriorities?: boolean,
  ): Promise<readonly ScheduleResult[]> => {
    const placed = jobs.map(({ change, priority: own }) =>
      own === undefined
        ? change
        : withFields(change, {
            partition: applies ? PRIORITY_PARTITIONS[own] : undefined,
            assumesPriorities,
          }),
    );
    return changes.submit(queue, placed, signal);
  };
  if (priority === undefined) return priorities.inOrder(queue.topic, signal, () => submit(false));
  return priorities.withAnswer(queue.topic, { priority, signal }, submit);
}

/** The options for a handler's output. The worker finds the partition for its priority. */
export function outputFieldsOf(options: AddOptions): JobFields {
  const fields = fieldsOf(options);
  return needsPriorities(fields.priority) ? fields : withFields(fields, { priority: undefined });
}

function retryHeaders(
  attempts: number | undefined,
  backoff: Backoff | undefined,
): Record<string, string> {
  checkQueueRetries({ attempts, backoff });
  const { delayMsMin = "", delayMsMax = "" } = backoff ?? {};
  const range = `${delayMsMin}-${delayMsMax}`;
  return {
    ...(attempts !== undefined && { [ATTEMPTS_HEADER]: String(Math.min(attempts, ATTEMPTS_MAX)) }),
    ...(range !== "-" && { [BACKOFF_HEADER]: range }),
  };
}

/** Ignores invalid headers, which any producer can write. The server would reject them, and so stop the worker. */
export function retriesOf(
  record: Pick<Delivery, "headerText" | "key" | "headers">,
): Backoff & Pick<AddOptions, "attempts"> {
  const range = record.headerText(BACKOFF_HEADER)?.split("-");
  const delayMsMin = numberIn(range?.[0], 0, limits.laneDelayMsMax);
  return {
    attempts: numberIn(record.headerText(ATTEMPTS_HEADER), 1, ATTEMPTS_MAX),
    delayMsMin,
    delayMsMax: numberIn(range?.[1], delayMsMin ?? 0, limits.laneDelayMsMax),
  };
}

function numberIn(text: string | undefined, min: number, max: number): number | undefined {
  const number = /^\d+$/.test(text ?? "") ? Number(text) : -1;
  return number >= min && number <= max ? number : undefined;
}
