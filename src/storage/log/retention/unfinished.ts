/** Decides which partitions retention may delete from only as far as their groups have finished them. */
import {
  CONSUMERS_TOPIC,
  isDeadName,
  isInternalTopic,
  keepsUnfinished,
  relationOf,
  sourcesOf,
  waitsForWorkers,
} from "#base";
import type { GroupKinds, TopicLookup, TopicState } from "#base";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { Partition } from "../topics/topic-table.ts";

/**
 * For each partition whose retention waits for groups, the offset below which they have finished every record.
 * Retention deletes nothing from such a partition if it is missing from the map.
 */
export type FinishedOffsets = ReadonlyMap<Partition, number>;

export const NOTHING_FINISHED: FinishedOffsets = new Map();

/** A topic table, and whether it may lack topics because of damage. */
export type KnownTopics = Pick<CommittedTopics, "table" | "lacksEntries">;

/** The first worker group creates the topic that stores them all. */
function mayHaveWorkers({ table, lacksEntries }: KnownTopics): boolean {
  return table.named(CONSUMERS_TOPIC) !== undefined || table.isIncomplete || lacksEntries;
}

/** The groups for which the topic's own limits wait, or undefined if they wait for none. */
export function awaitedGroups(
  topic: Pick<TopicState, "name" | "settings">,
  topics: KnownTopics,
): GroupKinds | undefined {
  if (keepsUnfinished(topic.settings)) return "all";
  const waits = waitsForWorkers(topic.settings) && !isInternalTopic(topic);
  return waits && mayHaveWorkers(topics) ? "workers" : undefined;
}

/** The topic's own limits delete only records below this offset. */
export function deletableEnd(
  partition: Partition,
  finished: FinishedOffsets,
  topics: KnownTopics,
): number {
  const waits = awaitedGroups(partition.topic, topics) !== undefined;
  return waits ? (finished.get(partition) ?? 0) : Infinity;
}

/**
 * Whether the total size limit must keep the partition's dead letters until they are handled. A dead letter can be the
 * only copy of its job. Returns `"always"` if the letters stay even after their group is deleted.
 */
export function keptLetters(
  { topic, partition }: Partition,
  topics: TopicLookup,
): "always" | "for-group" | undefined {
  if (partition !== 0 || !isDeadName(topic.name)) return undefined;
  const [source = ""] = sourcesOf(topic.name, topics);
  if (relationOf(topic, source) === "foreign") return undefined;
  const both = [topic.settings, topics.named(source)?.settings];
  if (both.some(keepsUnfinished)) return "always";
  const hasGroups = topics.named(CONSUMERS_TOPIC) !== undefined;
  return hasGroups && both.every(waitsForWorkers) ? "for-group" : undefined;
}

/** Like `deletableEnd`, for the total size limit. `finished` also covers the partitions that `keptLetters` selects. */
export function totalDeletableEnd(
  partition: Partition,
  finished: FinishedOffsets,
  topics: KnownTopics,
): number {
  return keptLetters(partition, topics.table) === undefined
    ? deletableEnd(partition, finished, topics)
    : (finished.get(partition) ?? 0);
}
