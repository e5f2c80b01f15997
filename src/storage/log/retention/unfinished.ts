/** Retention planning for topics with `retention.unfinished=keep`. */
import { keepsUnfinished } from "#base";
import type { Partition } from "../topics/topic-table.ts";

/**
 * For partitions of such topics: the offset below which all groups have finished. A partition that is not in the map
 * keeps all records.
 */
export type FinishedOffsets = ReadonlyMap<Partition, number>;

export const NOTHING_FINISHED: FinishedOffsets = new Map();

/** Retention deletes only records below this offset. */
export function deletableEnd(partition: Partition, finished: FinishedOffsets): number {
  return keepsUnfinished(partition.topic.settings) ? (finished.get(partition) ?? 0) : Infinity;
}

/** Whether a planner can skip the topic. */
export function keepsAll(
  { settings, partitions }: Partition["topic"],
  finished: FinishedOffsets,
): boolean {
  return keepsUnfinished(settings) && !partitions.some((each) => finished.has(each));
}
