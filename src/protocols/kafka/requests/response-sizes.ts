/**
 * Estimates the memory of responses that can be much larger than their requests, counting objects and encoded bytes.
 * The memory is allocated before the response is built. The estimates ignore permissions, so they can be too high.
 */
import { QUOTAS_TOPIC } from "#base";
import type { TopicState } from "#base";
import { NO_TOPIC_ID } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { RequestOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as groupLimits from "../../../groups/kafka/core/limits.ts";
import * as limits from "../limits.ts";
import type {
  ADD_PARTITIONS_TO_TXN,
  ALTER_REPLICA_LOG_DIRS,
  CONSUMER_GROUP_DESCRIBE,
  CREATE_TOPICS,
  DELETE_TOPICS,
  DESCRIBE_CONFIGS,
  DESCRIBE_GROUPS,
  DESCRIBE_LOG_DIRS,
  DESCRIBE_PRODUCERS,
  DESCRIBE_TRANSACTIONS,
  ELECT_LEADERS,
  LIST_GROUPS,
  LIST_TRANSACTIONS,
  METADATA,
  OFFSET_FETCH,
} from "../messages/index.ts";
import { statedFactors } from "../replicas.ts";
import { TOPIC_CONFIGS } from "../topic-configs.ts";
import { mapPartitions, checkElementCount, sumEach } from "./elements.ts";

/** The estimated memory of a response row: an object with a few numbers, its array slot and its encoding. */
const ROW_BYTES = 160;
/** Each 4-byte replica id appears twice per partition, such as in the replica list and the in-sync list. */
const REPLICA_BYTES = 8;
/**
 * The most Kafka ACL bindings that one ACL line translates to. A line for `administer` on the cluster has this many.
 */
const LINE_BINDINGS_MAX = 5;
/** A UTF-16 code unit takes at most three bytes in UTF-8. */
const CHAR_BYTES = 3;
/** The estimated response memory for one topic's settings. Doubled because `synonyms` repeats each setting's value. */
const TOPIC_SETTINGS_BYTES =
  2 * (TOPIC_CONFIGS.size * ROW_BYTES + baseLimits.topicSettingsBytesMax);

export async function metadata(
  { topics, allowAutoTopicCreation }: RequestOf<typeof METADATA>,
  call: KafkaCall,
): Promise<number> {
  if (topics === null || (call.version === 0 && topics.length === 0)) return allTopics(call);
  let missing = 0;
  const knownBytes = await sumEach(call, topics, ({ name, topicId }) => {
    const bytes = partitionsOf(
      call,
      topicId === NO_TOPIC_ID ? (name ?? "") : call.topicWithId(topicId),
    );
    if (bytes === 0) missing += 1;
    return bytes;
  });
  const { createsTopics, newTopics } = call.services;
  const created = createsTopics && allowAutoTopicCreation ? missing * newTopics.partitions : 0;
  return knownBytes + ROW_BYTES * Math.min(created, baseLimits.partitionsMax);
}

export function describeLogDirs(
  { topics }: RequestOf<typeof DESCRIBE_LOG_DIRS>,
  call: KafkaCall,
): Promise<number> {
  if (topics === null) return allTopics(call);
  return sumEach(call, topics, ({ topic }) => partitionsOf(call, topic));
}

/** Estimates the size of a full page of results, because which topics the page will contain is not known yet. */
export function describeTopicPartitions(): number {
  return limits.kafkaPagePartitionsMax * (limits.kafkaElementBytes + ROW_BYTES);
}

export function listConfigResources(_request: unknown, call: KafkaCall): Promise<number> {
  return sumEach(call, call.topics.listed.names, ({ length }) => ROW_BYTES + length);
}

export function electLeaders({ topicPartitions }: RequestOf<typeof ELECT_LEADERS>): number {
  const topics = topicPartitions ?? [];
  return ROW_BYTES * checkElementCount("ElectLeaders", topics, (each) => each.partitions.length);
}

export function alterReplicaLogDirs({ dirs }: RequestOf<typeof ALTER_REPLICA_LOG_DIRS>): number {
  const topics = dirs.flatMap((each) => each.topics);
  return (
    ROW_BYTES * checkElementCount("AlterReplicaLogDirs", topics, (each) => each.partitions.length)
  );
}

export function describeAcls(_request: unknown, call: KafkaCall): Promise<number> {
  const lines = call.services.accessLines?.() ?? [];
  return sumEach(call, lines, (line) => LINE_BINDINGS_MAX * (ROW_BYTES + textBytes(...line)));
}

export function describeUsers(_request: unknown, call: KafkaCall): number {
  return (call.services.authentication?.users().size ?? 0) * limits.kafkaElementBytes;
}

/** A quota has up to five rows: its entry, two names and two rates. All names together fit into one record. */
export function describeQuotas(_request: unknown, call: KafkaCall): number {
  if (call.topics.named(QUOTAS_TOPIC) === undefined) return 0;
  return baseLimits.quotasMax * 5 * ROW_BYTES + baseLimits.recordBytesMax;
}

function allTopics(call: KafkaCall): Promise<number> {
  return sumEach(
    call,
    call.topics.listed.all,
    (topic) => limits.kafkaElementBytes + topic.name.length + partitionBytes(topic),
  );
}

function partitionsOf(call: KafkaCall, name: string | undefined): number {
  const topic = name === undefined ? undefined : call.topics.named(name);
  return topic === undefined ? 0 : partitionBytes(topic);
}

function partitionBytes({ partitionCount, settings }: TopicState): number {
  return partitionCount * (ROW_BYTES + REPLICA_BYTES * Math.max(0, ...statedFactors(settings)));
}

export function describeConfigs({ resources }: RequestOf<typeof DESCRIBE_CONFIGS>): number {
  return resources.length * TOPIC_SETTINGS_BYTES;
}

/** Allows for a maximum-length name per topic, because the response includes names even for topics deleted by id. */
export function deleteTopics({ topics }: RequestOf<typeof DELETE_TOPICS>): number {
  return topics.length * 2 * baseLimits.topicNameCharsMax;
}

export function createTopics({ topics }: RequestOf<typeof CREATE_TOPICS>): number {
  return topics.length * TOPIC_SETTINGS_BYTES;
}

interface AskedGroup {
  readonly groupId: string;
  readonly topics: readonly { readonly partitionIndexes: readonly number[] }[] | null;
}

/**
 * No partition appears twice in the response, so the metadata strings of its offsets cannot add up to more than
 * `groupTableBytesMax`, the size limit for all groups together.
 */
export async function offsetFetch(
  request: RequestOf<typeof OFFSET_FETCH>,
  call: KafkaCall,
): Promise<number> {
  const groups: readonly AskedGroup[] = request.groups.length > 0 ? request.groups : [request];
  const counted = new Set<string>();
  const count = await sumEach(call, groups, ({ groupId, topics }) => {
    if (topics !== null) return topics.reduce((sum, each) => sum + each.partitionIndexes.length, 0);
    if (counted.has(groupId)) return 0;
    counted.add(groupId);
    // Reserve memory even if the groups are not loaded yet. A new leader may finish loading them before it builds the
    // response, which would then contain offsets.
    const offsets = call.coordinator.offsetsOf(groupId);
    return offsets === undefined ? baseLimits.topicPartitionsMax : [...offsets.all()].length;
  });
  const textBytes = Math.min(
    count * groupLimits.groupOffsetTextBytesMax,
    groupLimits.groupTableBytesMax,
  );
  return count * ROW_BYTES + textBytes;
}

export function describeGroups(
  { groups }: RequestOf<typeof DESCRIBE_GROUPS>,
  call: KafkaCall,
): Promise<number> {
  return sumEach(call, new Set(groups), (groupId) => {
    const group = call.coordinator.describe(groupId);
    if (group === undefined) return 0;
    let bytes = textBytes(group.protocolType, group.protocolData);
    for (const member of group.members) {
      const { memberId, groupInstanceId, clientId, clientHost } = member;
      bytes += ROW_BYTES + textBytes(memberId, groupInstanceId, clientId, clientHost);
      bytes += member.memberMetadata.length + member.memberAssignment.length;
    }
    return bytes;
  });
}

/** The response lists each partition twice: in the current assignment and in the target assignment. */
export function consumerGroupDescribe(
  { groupIds }: RequestOf<typeof CONSUMER_GROUP_DESCRIBE>,
  call: KafkaCall,
): Promise<number> {
  const { modern } = call.coordinator;
  return sumEach(call, new Set(groupIds), (groupId) => 2 * modern.modernBytesOf(groupId));
}

export function listGroups(
  _request: RequestOf<typeof LIST_GROUPS>,
  call: KafkaCall,
): Promise<number> {
  return sumEach(
    call,
    call.coordinator.list(),
    ({ groupId, protocolType }) => ROW_BYTES + textBytes(groupId, protocolType),
  );
}

export function addPartitionsToTxn({ topics }: RequestOf<typeof ADD_PARTITIONS_TO_TXN>): number {
  const count = checkElementCount("AddPartitionsToTxn", topics, (each) => each.partitions.length);
  return count * ROW_BYTES;
}

export async function describeProducers(
  { topics }: RequestOf<typeof DESCRIBE_PRODUCERS>,
  call: KafkaCall,
): Promise<number> {
  const count = checkElementCount(
    "DescribeProducers",
    topics,
    (each) => each.partitionIndexes.length,
  );
  const asked = topics.map(({ name, partitionIndexes: partitions }) => ({ name, partitions }));
  const known = new Set<PartitionReader>();
  await mapPartitions(call, asked, (partition, { name: topic }) => {
    const log = call.topics.partition({ topic, partition });
    if (log !== undefined) known.add(log);
  });
  const producers = call.services.transactions.producersOf([...known]);
  return ROW_BYTES * producers.reduce((sum, { length }) => sum + length, count);
}

export function describeTransactions(
  { transactionalIds }: RequestOf<typeof DESCRIBE_TRANSACTIONS>,
  call: KafkaCall,
): Promise<number> {
  return sumEach(call, new Set(transactionalIds), (id) => {
    const partitions = call.services.transactions.describe(id)?.open?.partitions ?? [];
    return partitions.reduce((sum, { topic }) => sum + ROW_BYTES + topic.length, 0);
  });
}

export function listTransactions(
  { producerIdFilters }: RequestOf<typeof LIST_TRANSACTIONS>,
  call: KafkaCall,
): number {
  const count = checkElementCount("ListTransactions", [producerIdFilters], ({ length }) => length);
  const { hasIds } = call.services.transactions;
  const allBytes = baseLimits.transactionalIdsMax * ROW_BYTES + baseLimits.transactionalIdsBytesMax;
  return count * ROW_BYTES + (hasIds ? allBytes : 0);
}

function textBytes(...texts: readonly (string | null)[]): number {
  return CHAR_BYTES * texts.reduce((sum, text) => sum + (text?.length ?? 0), 0);
}
