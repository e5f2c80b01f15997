import { DEFAULT_TOPIC_ID } from "#base";
import type { TopicState } from "#base";
import type { Partition, PartitionId } from "#storage/log";

/** The partition for which the leader decides an append. */
export type TargetPartition = Partition | DefaultPartition;

/**
 * `default` has no row in the topic table, and so no `Partition`. This type has the members of `Partition` that a
 * decision reads. Its offsets are in the headers of the entries: see `RoundEntries`.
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
