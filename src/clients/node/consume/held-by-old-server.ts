import { DEFAULT_TOPIC, type HeldRange, heldRange } from "#base";
import type { Connection } from "../connection/connection.ts";
import * as limits from "../limits.ts";
import { listTopic } from "../topics/partition-counts.ts";

/**
 * Returns the offset ranges that open transactions hold back in a topic, because 0.3.0 servers omit them from Work and
 * Search responses. Errors are ignored, since the read itself has succeeded.
 */
export async function heldByOldServer(
  connection: Connection,
  topic: string,
  signal?: AbortSignal,
): Promise<HeldRange[]> {
  if (topic === DEFAULT_TOPIC) return [];
  const options = { signal, timeoutMs: limits.attemptTimeoutMs };
  const listed = await listTopic(connection, topic, options).catch(() => undefined);
  return listed?.partitions.flatMap((ends, partition) => heldRange(partition, ends, 0)) ?? [];
}
