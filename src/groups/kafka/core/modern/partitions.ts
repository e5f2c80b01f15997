import * as baseLimits from "../../../../base/limits.ts";
import type { GroupPartition } from "../stored.ts";

/** A partition as one number, for sets and maps. It is never stored. */
export type PartitionKey = number;

export interface TopicPartitions {
  readonly topicId: number;
  readonly partitions: readonly number[];
}

export function keyOf(topicId: number, partition: number): PartitionKey {
  return topicId * baseLimits.topicPartitionsMax + partition;
}

export function partitionOf(key: PartitionKey): GroupPartition {
  const partition = key % baseLimits.topicPartitionsMax;
  return { topicId: (key - partition) / baseLimits.topicPartitionsMax, partition };
}

/** Omits out-of-range partition numbers, because their keys would collide with those of other topics. */
export function keysOf(topics: readonly TopicPartitions[]): Set<PartitionKey> {
  const keys = new Set<PartitionKey>();
  for (const { topicId, partitions } of topics) {
    for (const each of partitions) {
      if (each >= 0 && each < baseLimits.topicPartitionsMax) keys.add(keyOf(topicId, each));
    }
  }
  return keys;
}

/** Groups partition keys by topic, in ascending order. */
export function byTopic(keys: Iterable<PartitionKey>): TopicPartitions[] {
  const topics: { topicId: number; partitions: number[] }[] = [];
  for (const key of Float64Array.from(keys).sort()) {
    const { topicId, partition } = partitionOf(key);
    const last = topics.at(-1);
    if (last?.topicId === topicId) last.partitions.push(partition);
    else topics.push({ topicId, partitions: [partition] });
  }
  return topics;
}

export function isSubset<T>(items: Iterable<T>, of: { has(item: T): boolean }): boolean {
  for (const item of items) if (!of.has(item)) return false;
  return true;
}
