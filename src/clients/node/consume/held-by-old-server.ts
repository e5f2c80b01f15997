import { DEFAULT_TOPIC, type HeldRange, heldRange } from "#base";
import type { Connection } from "../connection/connection.ts";
import * as limits from "../limits.ts";
import { listTopic } from "../topics/partition-counts.ts";

/**
 * The offsets behind the open transactions of a topic. Servers of 0.3.0 do not name them in the
 * responses of Work and Search. The read itself has succeeded, so a failure of this call does not fail it.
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
