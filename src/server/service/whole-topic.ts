/** Requests that name all partitions of a topic. Callers check the permission. */
import type { RequestedTopic } from "#api/codecs";
import { DEFAULT_TOPIC, encodeBatch, partitionOfKey, ProglogError, withFields } from "#base";
import type { AppendOrigin, AppendTarget } from "#base";
import type { Tails } from "./tails/tails.ts";
import { findPartition, tailsOf } from "./targets.ts";
import type { PartitionReader, Topics } from "./topics.ts";

/**
 * The partitions of the topic that a request names, in their order. A server that does not know
 * `request.partition` catches up first. Rejects like `tailsOf`.
 */
export async function findPartitions(
  tails: Tails,
  request: RequestedTopic & { readonly linearizable?: boolean | undefined },
  signal: AbortSignal,
): Promise<PartitionReader[]> {
  const { log } = await tailsOf(tails, request, undefined, () => signal);
  return partitionsFrom(tails.topics, log, 0);
}

/** The partitions of the same topic as `known`, from `first` on. Throws `UNKNOWN_LOG` after its deletion. */
export function partitionsFrom(
  topics: Topics,
  { topic, topicId }: Pick<PartitionReader, "topic" | "topicId">,
  first: number,
): PartitionReader[] {
  const count = topics.withId(topicId)?.partitionCount;
  if (count === undefined) throw topicDeleted(topic);
  const partitions: PartitionReader[] = [];
  for (let partition = first; partition < count; partition++) {
    partitions.push(findPartition(topics, { topic, partition }));
  }
  return partitions;
}

export function topicDeleted(topic: string): ProglogError {
  const message = `the topic "${topic}" was deleted`;
  return new ProglogError("UNKNOWN_LOG", message, { details: { topic } });
}

/** Adds the partition to an error that names offsets. */
export function inPartition(error: ProglogError, partition: number): ProglogError {
  const { code, message, details } = error;
  if (details["offset"] === undefined && details["from_offset"] === undefined) return error;
  return new ProglogError(code, `partition ${partition}: ${message}`, {
    details: withFields(details, { partition: String(partition) }),
  });
}

/** Counts the requests with keyless records for each topic, keyed by the topic's first partition. */
const keylessRequests = new WeakMap<PartitionReader | Topics, number>();

/**
 * Returns the partition count to use for partitioning keys, which the append must then include. If every leader
 * validates that count, a guess is enough, so a lagging server does not wait. If not, this server catches up first, and
 * creates a missing topic if `create` is set.
 */
export async function partitionCountFor(
  topics: Topics,
  { topic, create }: AppendTarget,
  signal: AbortSignal,
  origin?: AppendOrigin,
): Promise<number> {
  if (topic === DEFAULT_TOPIC) return 1;
  if (topics.isPlacementAlwaysChecked === true) return topics.named(topic)?.partitionCount ?? 1;
  // With an outdated number of partitions, two servers would put one key into different partitions.
  await topics.readBarrier(signal);
  if (create === true && topics.named(topic) === undefined) {
    // Another request may be creating the topic with more partitions, so the leader decides first.
    await createByAppend(topics, topic, origin);
    await topics.readBarrier(signal);
  }
  findPartition(topics, { topic, partition: 0 });
  return topics.named(topic)?.partitionCount ?? 1;
}

/**
 * Chooses the partitions for the records of one request. All keyless records go to the same partition, which rotates
 * from request to request.
 */
export function partitionerOf(
  topics: Topics,
  topic: string,
  count: number,
): (key: Uint8Array | null | undefined) => number {
  let keyless: number | undefined;
  const nextKeyless = (): number => {
    // The topics that this server does not know yet share a counter.
    const first = topics.partition({ topic, partition: 0 }) ?? topics;
    const requests = keylessRequests.get(first) ?? 0;
    keylessRequests.set(first, requests + 1);
    return requests % count;
  };
  return (key) =>
    key === undefined || key === null ? (keyless ??= nextKeyless()) : partitionOfKey(key, count);
}

/**
 * Creates a topic if it does not exist, by sending an append with an impossible expected offset. An append is used
 * because it tells the leader which subject's share the topic counts against, and may use the reserved capacity.
 */
export async function createByAppend(
  topics: Topics,
  topic: string,
  origin: AppendOrigin | undefined,
): Promise<void> {
  const to = { topic, partition: 0, create: true };
  const batch = encodeBatch([{ value: null }], { nowMs: 0 });
  try {
    await topics.appendAll([{ to, batch, expectedOffset: Number.MAX_SAFE_INTEGER }], { origin });
  } catch (error) {
    if (ProglogError.from(error).code !== "OFFSET_MISMATCH") throw error;
  }
}
