import {
  DEFAULT_TOPIC,
  encodeBatch,
  GROUPS_TOPIC,
  isTopicName,
  ProglogError,
} from "../../base/index.ts";
import { NO_TOPIC_ID } from "../../server/index.ts";
import type { RequestOf, ResponseOf } from "../api.ts";
import { brokerId } from "../brokers.ts";
import type { Brokers } from "../brokers.ts";
import { isAllowed } from "../call.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { METADATA } from "../messages/index.ts";
import { answerEach, topicNamed } from "./elements.ts";

type Response = ResponseOf<typeof METADATA>;
type Topic = Response["topics"][number];

/** The servers, and the topics with the leader of their partitions. Creates topics if it may. */
export async function metadata(
  request: RequestOf<typeof METADATA>,
  call: KafkaCall,
): Promise<Response> {
  const { topics, allowAutoTopicCreation } = request;
  const isAll = topics === null || (call.version === 0 && topics.length === 0);
  const asked = isAll ? undefined : await askedFor(topics, call);
  if (asked !== undefined && allowAutoTopicCreation) await createMissing(asked.names, call);
  const { brokers } = call;
  const answers =
    asked === undefined
      ? await allTopics(call, brokers)
      : [...(await named(asked.names, call, brokers)), ...asked.refused];
  if (call.access()?.allowsSomething === false) {
    // Clients report a denial only if they have a server to send their requests to.
    const own = brokerId(call.services.name);
    const list = brokers.list.filter(({ nodeId }) => nodeId === own);
    return { brokers: list, clusterId: brokers.clusterId, controllerId: own, topics: answers };
  }
  return {
    brokers: brokers.list,
    clusterId: brokers.clusterId,
    controllerId: brokers.leaderId,
    topics: answers,
  };
}

interface Asked {
  readonly names: ReadonlySet<string>;
  /** The answers for ids without a topic that the client may see. */
  readonly refused: readonly Topic[];
}

/** The topics in a request, some of which can have only an id. */
async function askedFor(
  topics: NonNullable<RequestOf<typeof METADATA>["topics"]>,
  call: KafkaCall,
): Promise<Asked> {
  const access = call.access();
  const found = await answerEach(topics, ({ topicId, name }): string | Topic => {
    const known = name ?? call.topicWithId(topicId);
    if (known === undefined) return unnamed(topicId, KAFKA_ERROR.unknownTopicId);
    // The client must not learn the name.
    const isDenied = name === null && access !== undefined && !isAllowed(access, known);
    return isDenied ? unnamed(topicId, KAFKA_ERROR.topicDenied) : known;
  });
  return {
    names: new Set(found.filter((each) => typeof each === "string")),
    refused: found.filter((each) => typeof each !== "string"),
  };
}

function unnamed(topicId: string, errorCode: number): Topic {
  return { errorCode, name: null, topicId, partitions: [] };
}

async function createMissing(names: ReadonlySet<string>, call: KafkaCall): Promise<void> {
  const { createsTopics, observer } = call.services;
  if (!createsTopics) return;
  const access = call.access("Produce");
  const isMissing = (name: string): boolean =>
    call.known(name, 0) === undefined &&
    isTopicName(name) &&
    // Kafka's tools create these themselves, with settings that they depend on.
    !name.startsWith("_") &&
    access?.allows(name) !== false;
  const wereMissing = await answerEach(names, async (name) => {
    if (!isMissing(name)) return false;
    try {
      await createOnFirstUse(name, call);
    } catch (error) {
      const { code, message } = ProglogError.from(error);
      if (code !== "OFFSET_MISMATCH") {
        observer.log("warn", "kafka.topic-not-created", { code, reason: message });
      }
    }
    return true;
  });
  if (!wereMissing.includes(true)) return;
  // Another server may have decided, and this one may not have the entry yet.
  await call.log.readBarrier(call.ending).catch(() => undefined);
}

/**
 * Creates a topic by an append for an offset that it cannot have, which fails with `OFFSET_MISMATCH`.
 * Unlike an operator's command, an append tells the leader to which subject's share the topic counts.
 */
async function createOnFirstUse(topic: string, { log, origin }: KafkaCall): Promise<void> {
  const to = { topic, partition: 0, create: true };
  const batch = encodeBatch([{ value: null }], { nowMs: 0 });
  await log.appendAll([{ to, batch, expectedOffset: Number.MAX_SAFE_INTEGER }], { origin });
}

function named(names: ReadonlySet<string>, call: KafkaCall, brokers: Brokers): Promise<Topic[]> {
  const access = call.access();
  return answerEach(names, (name) => {
    const refuse = (errorCode: number): Topic => ({
      ...{ errorCode, name, topicId: NO_TOPIC_ID, partitions: [] },
    });
    if (!isTopicName(name)) return refuse(KAFKA_ERROR.invalidTopic);
    if (access !== undefined && !isAllowed(access, name)) return refuse(KAFKA_ERROR.topicDenied);
    const count = name === DEFAULT_TOPIC ? 1 : topicNamed(call, name)?.partitions.length;
    if (count === undefined) return refuse(KAFKA_ERROR.unknownTopicOrPartition);
    return topicOf(name, call.topicId(name), { count, brokers });
  });
}

async function allTopics(call: KafkaCall, brokers: Brokers): Promise<Topic[]> {
  const access = call.access();
  const all = [...call.log.topics()].map(({ name, partitions }) => ({
    ...{ name, count: partitions.length },
  }));
  // Programs delete all topics that they get, and these two cannot be deleted by Kafka's clients.
  const topics = all.filter(({ name }) => name !== GROUPS_TOPIC);
  if (call.log.highWatermark > 0) topics.unshift({ name: DEFAULT_TOPIC, count: 1 });
  const allowed = await answerEach(topics, ({ name, count }) =>
    access?.allows(name) === false ? [] : [topicOf(name, call.topicId(name), { count, brokers })],
  );
  return allowed.flat();
}

function topicOf(
  name: string,
  topicId: string,
  { count, brokers }: { readonly count: number; readonly brokers: Brokers },
): Topic {
  const { leaderId, term, voters } = brokers;
  const errorCode = leaderId === -1 ? KAFKA_ERROR.leaderNotAvailable : KAFKA_ERROR.none;
  const partitions = Array.from({ length: count }, (_, partitionIndex) => ({
    errorCode,
    partitionIndex,
    leaderId,
    leaderEpoch: term,
    replicaNodes: voters,
    isrNodes: voters,
  }));
  const isInternal = name === GROUPS_TOPIC;
  return { errorCode: KAFKA_ERROR.none, name, topicId, isInternal, partitions };
}
