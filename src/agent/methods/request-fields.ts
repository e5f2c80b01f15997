/** Extracts the topic and partition from an operator's request. */
import type { TopicPartition, TopicSettings } from "#base";
import { leaderTarget } from "#cluster/replica";
import { partitionIn } from "#server/service";

/** The fields that are read before a request reaches its handler. Each request type has only some of them. */
export interface CommonFields {
  readonly settings?: TopicSettings | undefined;
  readonly waitMs?: number | undefined;
  readonly log?: string | undefined;
  readonly name?: string | undefined;
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
  readonly creator?: string | undefined;
}

/**
 * Returns the topic that the request's `log` field names. Returns undefined for the `default` topic, which is handled
 * separately because it predates named topics and has its own retention settings.
 */
export function topicOf({ log = "" }: CommonFields): string | undefined {
  return leaderTarget(partitionIn({ log }))?.topic;
}

/**
 * Returns the partition that a request targets. Throws `UNKNOWN_LOG` for a nonzero partition of the `default` topic.
 */
export function partitionOf({ log = "", topic, partition = 0 }: CommonFields): TopicPartition {
  // An empty `log` field means the `default` topic, but an empty `topic` field does not.
  return topic === "" ? { topic, partition } : partitionIn({ log: topic ?? log, partition });
}
