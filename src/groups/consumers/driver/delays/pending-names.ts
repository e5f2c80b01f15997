/** Finds the pending record that a call names by its id, or by the `jobId` or the receipt of its job. */
import type { PendingName } from "#base";
import type { WorkCaller } from "#server/service";
import type { References } from "../adding/references.ts";
import { decodeDelayReceipt, pendingIdOf } from "../adding/tickets.ts";
import type { JobName } from "../adding/tickets.ts";
import type { DelayedTopic } from "./delayed-topic.ts";
import type { OffsetHint } from "./lookups.ts";
import { keyOf } from "./stored.ts";
import { field, NO_ROW, rowNamed } from "#groups/consumers/core";
import type { ActiveGroups } from "../active-groups.ts";
import { delayedRowOf } from "../adding/claims.ts";

export interface PendingTarget {
  readonly topic: DelayedTopic;
  readonly key: Uint8Array;
  /** The job that is meant. A change checks it again in its entry, so it never affects a later job with the same id. */
  readonly only?: JobName;
  readonly hint?: OffsetHint;
}

/** Resolves with undefined if the `jobId` does not mean a delayed job. */
export async function targetOf(
  groups: ActiveGroups,
  topic: DelayedTopic,
  references: References,
  { id, jobId, receipt }: PendingName,
  caller: WorkCaller,
): Promise<PendingTarget | undefined> {
  if (jobId !== undefined) {
    await topic.host.deps.topics.readBarrier(caller.signal);
    const job = await references.resolve(topic.source.name, { jobId }, caller);
    return job.kind === "pending" ? targetOfReceipt(groups, topic, job.receipt) : undefined;
  }
  return receipt === undefined
    ? { topic, key: keyOf(id) }
    : targetOfReceipt(groups, topic, receipt);
}

function targetOfReceipt(
  groups: ActiveGroups,
  topic: DelayedTopic,
  receipt: string,
): PendingTarget {
  const only = decodeDelayReceipt(receipt);
  const owner = groups.core.ownerOf(topic.source.id);
  const named = owner === undefined ? NO_ROW : rowNamed(owner, only);
  if (named === NO_ROW || !groups.core.context.table.rows.has(named, field.HAS_ID)) {
    return { topic, key: only.key, only };
  }
  const hint = (): number | undefined => {
    const row = delayedRowOf(groups, topic.source, only);
    return row === NO_ROW ? undefined : groups.core.context.table.rows.get(row, field.OFFSET);
  };
  return { topic, key: keyOf(pendingIdOf(only)), only, hint };
}

/**
 * Whether an id with the hash `key` is a delayed job's `jobId`, and no pending record in memory has it as its own id.
 * A caller that passes it as `id` has then most likely confused the two.
 */
export function isOnlyJobId(groups: ActiveGroups, topic: DelayedTopic, key: Uint8Array): boolean {
  const { table, schedules } = topic.records;
  return (
    delayedRowOf(groups, topic.source, { key }) !== NO_ROW &&
    (table.get(key) ?? schedules.get(key)) === undefined
  );
}
