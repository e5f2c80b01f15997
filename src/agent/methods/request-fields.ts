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

/** The topic named by the `log` field; undefined for `default`, which predates topics and has its own retention. */
export function topicOf({ log = "" }: CommonFields): string | undefined {
  return leaderTarget(partitionIn({ log }))?.topic;
}

/** Throws like `partitionIn`. */
export function partitionOf({ log = "", topic, partition = 0 }: CommonFields): TopicPartition {
  // Only in the field `log` does an empty name mean `default`.
  return topic === "" ? { topic, partition } : partitionIn({ log: topic ?? log, partition });
}
