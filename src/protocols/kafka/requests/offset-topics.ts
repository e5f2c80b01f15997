/** Resolves and authorizes the topics listed in group offset requests, such as OffsetCommit and OffsetFetch. */
import type { CommittedPartition, NamedPartition } from "#groups/kafka/core";
import type { RequestOf } from "../api.ts";
import { isAllowed } from "../call.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { OFFSET_COMMIT } from "../messages/index.ts";
import { mapElements, mapPartitions } from "./elements.ts";

/** The first versions that use topic ids: 10 for OffsetCommit and OffsetFetch, and 6 for TxnOffsetCommit. */
const TOPIC_IDS_SINCE = 10;
const TRANSACTIONAL_TOPIC_IDS_SINCE = 6;

export function hasTopicIds({ api, version }: KafkaCall): boolean {
  return version >= (api === "TxnOffsetCommit" ? TRANSACTIONAL_TOPIC_IDS_SINCE : TOPIC_IDS_SINCE);
}

/** A topic as a request has it: by its name, or in later versions by its id. */
export interface TopicKey {
  readonly name: string;
  readonly topicId?: string | undefined;
}

interface AskedTopic extends TopicKey {
  readonly partitions: readonly { readonly partitionIndex: number }[];
}

interface TopicResponse extends TopicKey {
  readonly partitions: readonly { readonly partitionIndex: number; readonly errorCode: number }[];
}

/** Splits the topics into those that the client may access (`allowed`) and error responses for the rest (`denied`). */
export async function byPermission<Topic extends AskedTopic>(
  call: KafkaCall,
  topics: readonly Topic[],
): Promise<{ readonly allowed: readonly Topic[]; readonly denied: readonly TopicResponse[] }> {
  const errorCodes = await topicErrors(call, topics);
  return {
    allowed: topics.filter((_, at) => errorCodes[at] === KAFKA_ERROR.none),
    denied: topics.flatMap((topic, at) => {
      const errorCode = errorCodes[at] as number;
      return errorCode === KAFKA_ERROR.none ? [] : withError([topic], errorCode);
    }),
  };
}

/**
 * Returns an error code for each topic: `unknownTopicId`, `topicDenied` or `none`. Topics that are given by name are
 * not checked for existence.
 */
export function topicErrors(call: KafkaCall, topics: readonly TopicKey[]): Promise<number[]> {
  const access = call.access();
  const decided = new Map<string, boolean>();
  return mapElements(call, topics, (topic) => {
    const name = nameOf(call, topic);
    if (name === undefined) return KAFKA_ERROR.unknownTopicId;
    if (access === undefined) return KAFKA_ERROR.none;
    if (!decided.has(name)) decided.set(name, isAllowed(access, name));
    return decided.get(name) === true ? KAFKA_ERROR.none : KAFKA_ERROR.topicDenied;
  });
}

/** Returns the topic's name. If the request uses topic ids, returns undefined for an unknown id. */
function nameOf(call: KafkaCall, { name, topicId = "" }: TopicKey): string | undefined {
  return hasTopicIds(call) ? call.topicWithId(topicId) : name;
}

export function withError(topics: readonly AskedTopic[], errorCode: number): TopicResponse[] {
  return topics.map(({ name, topicId, partitions }) => ({
    name,
    topicId,
    partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode })),
  }));
}

/** `errorCodes` has one code per partition, in request order. */
export function withErrors(
  topics: readonly AskedTopic[],
  errorCodes: readonly number[],
): TopicResponse[] {
  let at = 0;
  return topics.map(({ name, topicId, partitions }) => ({
    name,
    topicId,
    partitions: partitions.map(({ partitionIndex }) => ({
      partitionIndex,
      errorCode: errorCodes[at++] ?? KAFKA_ERROR.unknown,
    })),
  }));
}

export function partitionOf(call: KafkaCall, key: TopicKey, partition: number): NamedPartition {
  const topic = nameOf(call, key);
  const log = topic === undefined ? undefined : call.topics.partition({ topic, partition });
  return { topicId: log?.topicId, partition };
}

/** Flattens an offset commit request into one list of partitions with their offsets, in request order. */
export async function committedIn(
  call: KafkaCall,
  topics: RequestOf<typeof OFFSET_COMMIT>["topics"],
): Promise<CommittedPartition[]> {
  const placed = await mapPartitions(call, topics, (each, topic) => ({
    topicId: partitionOf(call, topic, each.partitionIndex).topicId,
    partition: each.partitionIndex,
    offset: each.committedOffset,
    leaderEpoch: each.committedLeaderEpoch,
    metadata: each.committedMetadata,
  }));
  return placed.flatMap(({ partitions }) => partitions);
}
