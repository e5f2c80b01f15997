/** Converts the options of `schedule()` to a change, and a stored schedule back to those options. */
import { describeValue, priorityOfPartition, rejected, TENANT_HEADER } from "#base";
import type { ScheduleResult } from "#base";
import type { SignalOptions } from "../admin/options.ts";
import type { PendingRecord } from "../pending.ts";
import { mustBe } from "../worker/options.ts";
import { checkQueueOptions, type Names } from "./mistakes.ts";
import { fieldsOf, retriesOf, submitJobs } from "./new-jobs.ts";
import type { QueueContext } from "./ports.ts";
import type { QueueSchedule, QueueScheduleOptions } from "./types.ts";

const OPTIONS: Names = {
  cron: true,
  everyMs: true,
  timeZone: true,
  overlap: true,
  priority: true,
  key: true,
  tenant: true,
  attempts: true,
  backoff: true,
  signal: true,
};

export async function setSchedule(
  queue: QueueContext,
  id: string,
  data: unknown,
  options: QueueScheduleOptions & SignalOptions,
): Promise<{ readonly id: string; readonly nextAt: Date }> {
  const hasRule = "cron" in Object(options) || "everyMs" in Object(options);
  if (
    !hasRule &&
    ["pattern", "every"].some((name) => Object.hasOwn(Object(data) as object, name))
  ) {
    throw rejected(
      "schedule() takes (id, data, { cron }), not (id, { pattern }, template): for an interval, use everyMs instead of cron",
    );
  }
  checkQueueOptions("schedule()", options, OPTIONS);
  const { cron, everyMs, timeZone, overlap, tenant, attempts, backoff, signal } = options;
  if (everyMs === undefined && typeof cron !== "string") {
    throw rejected(
      `cron must be a string such as "0 3 * * *", not ${describeValue(cron)}: for an interval, use everyMs`,
    );
  }
  if (![undefined, "allow", "skip"].includes(overlap)) {
    throw mustBe("overlap", '"allow" or "skip"', overlap);
  }
  const { priority, key } = options;
  const { headers } = fieldsOf({ priority, key, attempts, backoff });
  const { codec, ports } = queue;
  const value = await codec.encode(data);
  const record = ports.changes.inBytes({ value, key, headers: codec.headersOf(headers) });
  // The server allows overlap by default, because the schedules of plain topics do.
  const rule = overlap === "allow" ? undefined : (overlap ?? "wait");
  const change = { record, id, cron, everyMs, timeZone, overlap: rule, tenant };
  const [result] = await submitJobs(queue, [{ change, priority }], signal);
  return { id, nextAt: new Date((result as ScheduleResult).atMs) };
}

type Fields<T> = { readonly [Name in keyof T]-?: T[Name] | undefined };

export function scheduleOf(
  { hasPriorities }: QueueContext,
  found: PendingRecord,
): Fields<Omit<QueueSchedule<unknown>, "data">> {
  const { id, cron, everyMs, timeZone, overlap = "allow", partition, at: nextAt, problem } = found;
  const { attempts, delayMsMin, delayMsMax } = retriesOf(found);
  const backoff = {
    ...(delayMsMin !== undefined && { delayMsMin }),
    ...(delayMsMax !== undefined && { delayMsMax }),
  };
  return {
    id,
    cron,
    everyMs,
    timeZone,
    overlap: overlap === "wait" ? undefined : overlap,
    priority: hasPriorities && partition !== undefined ? priorityOfPartition(partition) : undefined,
    key: found.key === null ? undefined : found.keyText(),
    tenant: found.headerText(TENANT_HEADER),
    attempts,
    backoff: (delayMsMin ?? delayMsMax) === undefined ? undefined : backoff,
    nextAt,
    problem,
  };
}
