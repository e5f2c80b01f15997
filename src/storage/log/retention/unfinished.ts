/** Retention planning for topics with `retention.unfinished=keep`. */
import { keepsUnfinished } from "#base";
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
 * Whether retention can delete nothing from the topic, because the topic keeps unfinished records and `finished` has no
 * offset for any of its partitions.
 */
export function keepsAll(
  { settings, partitions }: Partition["topic"],
  finished: FinishedOffsets,
): boolean {
  return keepsUnfinished(settings) && !partitions.some((each) => finished.has(each));
}
