/** Retention planning for topics with `retention.unfinished=keep`. */
import { isDerivedName, keepsUnfinished, relationOf, sourcesOf } from "#base";
import type { TopicLookup } from "#base";
import type { Partition } from "../topics/topic-table.ts";

/**
 * For each partition of a topic with `retention.unfinished=keep`, the offset below which all consumer groups have
 * finished every record. Retention deletes nothing from such a partition if it is missing from the map.
 */
export type FinishedOffsets = ReadonlyMap<Partition, number>;

export const NOTHING_FINISHED: FinishedOffsets = new Map();

/** Retention deletes only records below this offset. */
export function deletableEnd(partition: Partition, finished: FinishedOffsets): number {
  return keepsUnfinished(partition.topic.settings) ? (finished.get(partition) ?? 0) : Infinity;
}

/**
 * Whether the partition has dead letters that the total size limit must keep until they are handled, because their
 * topic or its source keeps unfinished records. A dead letter can be the only copy of its job.
 */
export function keepsLetters({ topic, partition }: Partition, topics: TopicLookup): boolean {
  if (partition !== 0 || !isDerivedName(topic.name)) return false;
  const [source = ""] = sourcesOf(topic.name, topics);
  if (relationOf(topic, source) === "foreign") return false;
  return keepsUnfinished(topic.settings) || keepsUnfinished(topics.named(source)?.settings);
}

/** Like `deletableEnd`, for the total size limit. `finished` also covers the partitions that `keepsLetters` selects. */
export function totalDeletableEnd(
  partition: Partition,
  finished: FinishedOffsets,
  topics: TopicLookup,
): number {
  return keepsLetters(partition, topics)
    ? (finished.get(partition) ?? 0)
    : deletableEnd(partition, finished);
}

/**
 * Whether retention can delete nothing from the topic, because the topic keeps unfinished records and `finished` has no
 * offset for any of its partitions.
 */
export function keepsAll(
  { settings, partitions }: Partition["topic"],
  finished: FinishedOffsets,
): boolean {
  return keepsUnfinished(settings) && !partitions.some((each) => finished.has(each));
}
