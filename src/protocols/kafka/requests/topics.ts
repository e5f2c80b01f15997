import {
  checkPartitionCount,
  checkTopicName,
  isInternalName,
  PRIORITIES,
  PRIORITIES_ENABLED,
  ProglogError,
  unknownTopic,
} from "#base";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { inheritedSettings } from "../default-retention.ts";
import { adminErrorOf, KAFKA_ERROR } from "../errors.ts";
import type { CREATE_PARTITIONS, CREATE_TOPICS, DELETE_RECORDS } from "../messages/index.ts";
import { factorSettings, factorsOf } from "../replicas.ts";
import { ShownSettings, topicConfigs } from "./configs.ts";
import { mapElements, mapPartitions } from "./elements.ts";
import {
  assignedFactor,
  attemptEach,
  checkAs,
  checkMayChange,
  checkSettings,
  rejection,
  settingsForLog,
  settingsOf,
} from "./topic-changes.ts";

/** In CreateTopics, this partition count or replication factor selects the server's default. */
const DEFAULT = -1;
/** In DeleteRecords: delete all records. */
const END = -1;

type NewTopic = RequestOf<typeof CREATE_TOPICS>["topics"][number];

export async function createTopics(
  { topics, validateOnly }: RequestOf<typeof CREATE_TOPICS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof CREATE_TOPICS>> {
  const { voters } = call.brokers;
  const { newTopics } = call.services;
  const shown = new ShownSettings();
  const created = await attemptEach(call, topics, async (topic) => {
    const { name, configs } = topic;
    checkMayChange(call, name);
    checkAs(KAFKA_ERROR.invalidTopic, () => checkTopicName(name));
    // Report an existing topic before validating the rest of the request. Applications that create their topics at
    // every startup ignore the "already exists" error, but would fail on any other.
    if (call.topics.named(name) !== undefined) {
      throw new ProglogError("TOPIC_EXISTS", `the topic "${name}" already exists`);
    }
    const isPrioritized = configs.some(
      (each) => each.name === PRIORITIES_ENABLED && each.value === "true",
    );
    const defaultCount = isPrioritized ? PRIORITIES.length : newTopics.partitions;
    const { partitions, factors } = shapeOf(topic, voters, defaultCount);
    const empty = configs.find(({ value }) => value === null);
    if (empty !== undefined) {
      throw rejection(KAFKA_ERROR.invalidConfig, `${empty.name} has no value`);
    }
    const given = settingsOf(configs);
    checkSettings(given, voters.length);
    const settings = {
      ...settingsForLog(given),
      ...inheritedSettings(newTopics.settings, given),
      ...factorSettings(factors),
    };
    if (!validateOnly) {
      await call.services.control.ask(
        "CreateTopic",
        { name, partitions, settings },
        call.access(),
        undefined,
        call.sender,
      );
    }
    const counts = { numPartitions: partitions, replicationFactor: factors[0] ?? voters.length };
    return shown.isFull
      ? { ...counts, configs: null, topicConfigErrorCode: KAFKA_ERROR.policyViolation }
      : {
          ...counts,
          configs: shown.add(topicConfigs({ ...settings, ...asSent(configs) }, voters.length)),
        };
  });
  if (validateOnly) return { topics: created };
  await call.catchUp();
  return {
    topics: await mapElements(call, created, (topic) =>
      topic.errorCode === KAFKA_ERROR.none
        ? { ...topic, topicId: call.topicId(topic.name) }
        : topic,
    ),
  };
}

/** As in Kafka, the response echoes the values exactly as the client wrote them. */
function asSent(configs: NewTopic["configs"]): Record<string, string> {
  return Object.fromEntries(configs.map(({ name, value }) => [name, value ?? ""]));
}

/**
 * Returns the partition count, and the replication factors if the request gives any. Throws unless the request has
 * either valid counts or a valid replica assignment.
 */
function shapeOf(
  topic: NewTopic,
  voters: readonly number[],
  defaultCount: number,
): { readonly partitions: number; readonly factors: readonly number[] } {
  const { numPartitions, replicationFactor, assignments } = topic;
  if (assignments.length === 0) {
    const count = numPartitions === DEFAULT ? defaultCount : numPartitions;
    checkAs(KAFKA_ERROR.invalidPartitions, () => checkPartitionCount(count));
    checkReplicationFactor(replicationFactor, voters.length);
    return { partitions: count, factors: replicationFactor === DEFAULT ? [] : [replicationFactor] };
  }
  if (numPartitions !== DEFAULT || replicationFactor !== DEFAULT) {
    const text =
      "a replica assignment cannot be combined with a partition count or replication factor";
    throw rejection(KAFKA_ERROR.invalidRequest, text);
  }
  const indexes = new Set(assignments.map(({ partitionIndex }) => partitionIndex));
  if (assignments.some((_, index) => !indexes.has(index))) {
    throw rejection(
      KAFKA_ERROR.invalidReplicaAssignment,
      "the assigned partitions must be numbered consecutively from 0",
    );
  }
  const factors = assignments
    .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
    .map(({ brokerIds }) => assignedFactor(brokerIds, voters));
  checkAs(KAFKA_ERROR.invalidPartitions, () => checkPartitionCount(assignments.length));
  return { partitions: assignments.length, factors };
}

function checkReplicationFactor(factor: number, votersCount: number): void {
  if (factor === DEFAULT || (factor >= 1 && factor <= votersCount)) return;
  throw rejection(
    KAFKA_ERROR.invalidReplicationFactor,
    `the replication factor must be between 1 and the number of voters (${votersCount}), not ${factor}`,
  );
}

export async function createPartitions(
  { topics, validateOnly }: RequestOf<typeof CREATE_PARTITIONS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof CREATE_PARTITIONS>> {
  const results = await attemptEach(call, topics, async ({ name, count, assignments }) => {
    checkMayChange(call, name);
    const topic = call.topics.named(name);
    if (topic === undefined) throw unknownTopic(name);
    checkAs(KAFKA_ERROR.invalidPartitions, () => checkPartitionCount(count));
    if (call.topics.partition({ topic: name, partition: count - 1 }) !== undefined) {
      const text = `the topic "${name}" already has ${count} or more partitions`;
      throw rejection(KAFKA_ERROR.invalidPartitions, text);
    }
    const { voters } = call.brokers;
    const added = (assignments ?? []).map(({ brokerIds }) => assignedFactor(brokerIds, voters));
    const factors = added.length === 0 ? [] : [...factorsOf(topic, voters.length), ...added];
    const settings = factorSettings(factors.slice(0, count));
    if (validateOnly) return {};
    await call.services.control.ask(
      "SetTopic",
      { name, partitions: count, settings },
      call.access(),
      undefined,
      call.sender,
    );
    return {};
  });
  await call.catchUp();
  return { results };
}

export async function deleteRecords(
  { topics }: RequestOf<typeof DELETE_RECORDS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DELETE_RECORDS>> {
  const access = call.access();
  const responses = await mapPartitions(
    call,
    lastOfEach(topics),
    async ({ partitionIndex, offset }, { name }) => {
      const log = call.partition(name, partitionIndex, access);
      const reject = (errorCode: number) => ({ partitionIndex, lowWatermark: -1, errorCode });
      if (typeof log === "number") return reject(log);
      if (isKept(call, name)) return reject(KAFKA_ERROR.policyViolation);
      if (offset < END) return reject(KAFKA_ERROR.offsetOutOfRange);
      try {
        const before = offset === END ? log.highWatermark : offset;
        const request = { log: name, offset: before, partition: partitionIndex };
        const { lowest } = await call.services.control.ask(
          "DeleteBefore",
          request,
          call.access(),
          undefined,
          call.sender,
        );
        return { partitionIndex, lowWatermark: lowest, errorCode: KAFKA_ERROR.none };
      } catch (error) {
        return reject(adminErrorOf(ProglogError.from(error)));
      }
    },
  );
  return { topics: responses };
}

type Deletions = RequestOf<typeof DELETE_RECORDS>["topics"];

/**
 * Deduplicates the partitions of a DeleteRecords request. As in Kafka, the last occurrence wins. Applying an earlier
 * one too could delete more records than Kafka would.
 */
function lastOfEach(topics: Deletions): Deletions {
  const byName = new Map<string, Map<number, Deletions[number]["partitions"][number]>>();
  for (const { name, partitions } of topics) {
    for (const partition of partitions) {
      const byIndex = byName.get(name) ?? new Map<number, typeof partition>();
      byName.set(name, byIndex.set(partition.partitionIndex, partition));
    }
  }
  return Array.from(byName, ([name, byIndex]) => ({ name, partitions: [...byIndex.values()] }));
}

/**
 * Whether DeleteRecords is forbidden for this topic. It is forbidden for internal topics. As in Kafka, it is also
 * forbidden if `cleanup.policy` is only `compact`, because tools keep their state in such topics.
 */
function isKept(call: KafkaCall, name: string): boolean {
  if (isInternalName(name, call.topics)) return true;
  return call.topics.named(name)?.settings["cleanup.policy"] === "compact";
}
