import { isInternalTopic } from "#base";
import type { PartitionReader, Topics } from "#server/service";

/** The names of all topics except internal topics and `default`. */
export function namesOf(topics: Topics): string[] {
  return [...topics.listed.all].filter((topic) => !isInternalTopic(topic)).map(({ name }) => name);
}

/** The partitions of a topic, or an empty list if it does not exist. */
export function logsOf(topics: Topics, topic: string): PartitionReader[] {
  const length = topics.named(topic)?.partitionCount ?? 0;
  return Array.from(
    { length },
    (_, partition) => topics.partition({ topic, partition }) ?? [],
  ).flat();
}

/** Changes whenever records of the topic appear, expire or are erased. */
export function versionOf(topics: Topics, topic: string): string {
  return logsOf(topics, topic)
    .map((log) => [log.topicId, log.lowestOffset, log.stableOffset, log.lastErasure].join())
    .join(" ");
}

/** Returns a map key that identifies the partition on every replica. A recreated topic gets different keys. */
export function keyOf({ topicId, partition }: PartitionReader): string {
  return `${topicId}/${partition}`;
}
