import { DEFAULT_TOPIC_ID } from "#base";
import type { TopicState } from "#base";
import type { Partition, PartitionId } from "#storage/log";

/** The destination partition of an append. */
export type TargetPartition = Partition | DefaultPartition;

/**
 * A stand-in for the partition of the `default` topic, which is not in the topic table and so has no `Partition`
 * object. It has the members of `Partition` that the leader needs to decide an append. The topic's offsets are stored
 * in the entry headers instead: see `RoundEntries`.
 */
export interface DefaultPartition extends PartitionId {
  readonly topicId: typeof DEFAULT_TOPIC_ID;
  readonly topic: Pick<TopicState, "settings" | "partitionCount">;
}

export const PARTITION_OF_DEFAULT: DefaultPartition = {
  topicId: DEFAULT_TOPIC_ID,
  partition: 0,
  topic: { settings: {}, partitionCount: 1 },
};

export function isDefault(partition: PartitionId): partition is DefaultPartition {
  return partition.topicId === DEFAULT_TOPIC_ID;
}
