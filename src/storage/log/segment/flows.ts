/**
 * The flows, or I/O scheduling queues, of a partition's reads. Each topic has its own flows, so topics get equal shares
 * of the disk regardless of how many readers they have. This also works if clients are not authenticated.
 */
import type { IoFlow } from "#threads";
import type { PartitionId } from "../format/topic-entry.ts";

/** Reads up to this size use a separate I/O queue, so that they do not wait behind bulk reads of the same topic. */
const lookupBytesMax = 128 * 1024;

export function clientFlow({ topicId }: PartitionId, expectedBytes: number): IoFlow {
  return { kind: expectedBytes > lookupBytesMax ? "client" : "lookup", name: `${topicId}` };
}

/**
 * The flow for the side files and indexes that locate a partition's batches. A search makes dozens of these calls in
 * sequence, so in a shared flow it would wait dozens of times for the calls of all other topics.
 */
export function metadataFlow({ topicId }: PartitionId): IoFlow {
  return { kind: "metadata", name: `${topicId}` };
}
