/** Finds the pending record that a call names by its id, or by the `jobId` or the receipt of its job. */
import type { PendingName } from "#base";
import type { WorkCaller } from "#server/service";
import type { References } from "../job-ids/references.ts";
import { decodeDelayReceipt, pendingIdOf } from "../job-ids/tickets.ts";
import type { JobName } from "../job-ids/tickets.ts";
import type { DelayedTopic } from "./delayed-topic.ts";
import type { OffsetHint } from "./lookups.ts";
import { keyOf } from "./stored.ts";

export interface PendingTarget {
  readonly topic: DelayedTopic;
  readonly key: Uint8Array;
  /** The job that is meant. A change checks it again in its entry, so it never affects a later job with the same id. */
  readonly only?: JobName;
  readonly hint?: OffsetHint;
}

/** Resolves with undefined if the `jobId` does not mean a delayed job. */
export async function targetOf(
  topic: DelayedTopic,
  references: References,
  { id, jobId, receipt }: PendingName,
  caller: WorkCaller,
): Promise<PendingTarget | undefined> {
  if (jobId !== undefined) {
    await topic.host.deps.topics.readBarrier(caller.signal);
    const job = await references.resolve(topic.source.name, { jobId }, caller);
    return job.kind === "pending" ? targetOfReceipt(topic, job.receipt, caller) : undefined;
  }
  return receipt === undefined
    ? { topic, key: keyOf(id) }
    : targetOfReceipt(topic, receipt, caller);
}

async function targetOfReceipt(
  topic: DelayedTopic,
  receipt: string,
  { signal }: WorkCaller,
): Promise<PendingTarget> {
  const only = decodeDelayReceipt(receipt);
  await topic.rows?.loaded(signal);
  if (topic.rows?.named(only)?.holdsId !== true) return { topic, key: only.key, only };
  const hint = (): number | undefined => {
    const row = topic.rows?.named(only);
    return row?.stage === "delayed" ? row.offset : undefined;
  };
  return { topic, key: keyOf(pendingIdOf(only)), only, hint };
}

/** Whether the `jobId` of a delayed job has the hash `key`. False until the topic's rows are loaded. */
export function isDelayedJobId({ rows }: DelayedTopic, key: Uint8Array): boolean {
  if (rows?.isLoaded !== true) return false;
  const row = rows.get(key);
  return row?.stage === "delayed" && !rows.endings.isGone(row);
}

/**
 * Whether an id with the hash `key` is a delayed job's `jobId`, and no pending record in memory has it as its own id.
 * A caller that passes it as `id` has then most likely confused the two.
 */
export function isOnlyJobId(topic: DelayedTopic, key: Uint8Array): boolean {
  const { table, schedules } = topic.records;
  return isDelayedJobId(topic, key) && (table.get(key) ?? schedules.get(key)) === undefined;
}
