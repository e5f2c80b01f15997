/** For `topic describe`: finds the consumer group whose unfinished records keep retention from deleting old records. */
import { isDeadName, printable, waitsForWorkers } from "#base";
import type { RetentionHold, TopicInfo } from "#base";
import * as limits from "./limits.ts";
import type { OperatorContext } from "./operator.ts";

/**
 * Finds the unfinished record, and its group, that keeps retention from deleting the topic's old records. Returns
 * undefined on errors: the request needs a leader and permission to see groups, and `topic describe` must work without
 * either.
 */
export async function holdIn(
  context: OperatorContext,
  { name, settings }: TopicInfo,
): Promise<RetentionHold | undefined> {
  if (!waitsForWorkers(settings) && !isDeadName(name)) return undefined;
  const timeout = AbortSignal.timeout(limits.describeTransactionsTimeoutMs);
  const signal = AbortSignal.any([context.signal, timeout]);
  const listed = await context
    .ask("ListReaders", { topics: [name] }, { signal })
    .catch(() => context.signal.throwIfAborted());
  return listed?.holds?.[0];
}

export function holdText({ topic, group, partition, offset, sinceMs }: RetentionHold): string {
  const oldest = `offset ${offset} of partition ${partition} has been unfinished since ${new Date(sinceMs).toISOString()}`;
  if (topic.endsWith(`.${group}.dead`)) {
    return `dead letters of the group ${printable(group)} are being kept past a retention limit: ${oldest}. Discard them, or redrive them and run the group's workers`;
  }
  return group === ""
    ? `records are being kept past the retention limit because the topic has no consumer group: ${oldest}`
    : `the group ${printable(group)} is preventing retention from deleting records: ${oldest}`;
}
