/** What a server's data directory holds, as its clients see it. Servers of all versions since 0.2.0 can be asked. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import {
  encodeBatch,
  GROUPS_TOPIC,
  sourceIdOfDelayed,
  WORKER_TOPICS,
} from "../../src/base/index.ts";
import type { ProducerStamp } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import type { Client, JobReference } from "../../src/clients/node/index.ts";
import { OFFSET_FETCH, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "./kafka-client.ts";

/** A batch of an idempotent producer of Kafka, and the offset that it got. */
export interface StampedBatch {
  readonly topic: string;
  readonly partition: number;
  readonly stamp: ProducerStamp;
  readonly values: readonly string[];
  readonly offset?: number;
}

export interface StoredMember {
  readonly groupId: string;
  readonly generationId: number;
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  /** In base64. */
  readonly assignment: string;
}

export interface StoredTransaction {
  readonly transactionalId: string;
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** One data directory of a release in `test/fixtures`. */
export interface StoredFixture {
  readonly state: unknown;
  /** The last batch of each producer in each partition. */
  readonly batches: readonly StampedBatch[];
  readonly members: readonly StoredMember[];
  /** The transaction that is open. This and the next field exist since 0.3.0. */
  readonly open?: StoredTransaction | undefined;
  /** When its server ended, in milliseconds since 1970. */
  readonly endedAtMs?: number;
  /** The result of `level5State`, since 0.4.0. */
  readonly level5?: unknown;
  /** The result of `level7State`, since 0.7.0. */
  readonly level7?: unknown;
  /** The results of `produce()` for the jobs of `level-8.ts`, since 0.8.0. */
  readonly level8?: Readonly<Record<string, JobReference>> | undefined;
  /** It has the queues of `level-9.ts`, since 0.9.0. */
  readonly hasLevel9?: boolean;
}

/** This topic fills a sorted segment. Its state has a digest instead of the records, to keep fixtures small. */
export const CLICKS = "clicks";

const text = (bytes: Uint8Array | null): string | null =>
  bytes === null ? null : Buffer.from(bytes).toString();

/** Releases up to 0.9.0 kept job ids in a delay store's third partition. */
function withoutJobIds<T>(name: string, partitions: readonly T[]): readonly T[] {
  return sourceIdOfDelayed(name) === undefined ? partitions : partitions.slice(0, 2);
}

/** Leaves out of a release's recorded state what the job migration rewrites, as `storedState` does. */
export function withoutJobState(state: unknown): unknown {
  const { topics, groups } = state as {
    topics: { name?: string; partitions?: unknown[] }[];
    groups: unknown;
  };
  const kept = topics
    .filter(({ name = "" }) => !WORKER_TOPICS.includes(name))
    .map((topic) => {
      const { name = "", partitions } = topic;
      return partitions ? { ...topic, partitions: withoutJobIds(name, partitions) } : topic;
    });
  return { topics: kept, groups };
}

/** All topics with their records, and all groups with their members and committed offsets. */
export async function storedState(rpcAddress: string, kafkaAddress: string): Promise<unknown> {
  await using client = connect(rpcAddress);
  const topics: unknown[] = [await partitionOf(client, "default", 0)];
  for await (const { name, id, settings, partitions } of client.topics()) {
    if (name === GROUPS_TOPIC || WORKER_TOPICS.includes(name)) continue;
    const reads = withoutJobIds(name, partitions).map((_, at) => partitionOf(client, name, at));
    const all = await Promise.all(reads);
    topics.push({ name, id, settings, partitions: all });
  }
  await using cluster = new ClusterClient(rpcAddress);
  using kafka = await KafkaClient.open(kafkaAddress);
  const groups: unknown[] = [];
  const listed = await cluster.ask("ListGroups", { prefix: "", after: undefined, limit: 0 });
  for (const { name } of listed.groups) {
    const { state, members } = await cluster.ask("DescribeGroup", { group: name });
    const offsets = await kafka.ask(OFFSET_FETCH, 5, { groupId: name, topics: null });
    assert.equal(offsets.errorCode, 0);
    const named = members.map(({ id, clientId, clientHost }) => [id, clientId, clientHost]);
    groups.push({ name, state, members: named, offsets: offsets.topics });
  }
  return JSON.parse(JSON.stringify({ topics, groups }));
}

async function partitionOf(client: Client, name: string, partition: number): Promise<unknown> {
  const topic = client.topic(name, { partition });
  const { lowest, next } = await topic.offsets();
  const records: unknown[][] = [];
  // A linearizable read would wait for the transaction that the fixtures leave open.
  const stream = topic.records({ consistency: "stale" });
  for await (const { offset, timestampMs, key, value, headers } of stream) {
    const plain = headers.map((header) => [header.key, text(header.value)]);
    records.push([offset, timestampMs, text(key), text(value), plain]);
  }
  if (name === CLICKS) {
    const sha256 = createHash("sha256").update(JSON.stringify(records)).digest("hex");
    return { lowest, next, sha256 };
  }
  return { lowest, next, records };
}

/** The values in the first partition of a topic. */
export async function valuesIn(client: Client, name: string): Promise<(string | null)[]> {
  const values: (string | null)[] = [];
  for await (const { value } of client.topic(name).records()) values.push(text(value));
  return values;
}

/** Sends a batch. `pack` may compress it. */
export async function produceStamped(
  kafka: KafkaClient,
  { topic, partition, stamp, values }: StampedBatch,
  pack: (batch: Uint8Array) => Uint8Array = (batch) => batch,
): Promise<{ readonly errorCode: number; readonly baseOffset: number }> {
  const inputs = values.map((value) => ({ value: Buffer.from(value) }));
  const records = pack(encodeBatch(inputs, { nowMs: 1_700_000_000_000, stamp }));
  const topicData = [{ name: topic, partitionData: [{ index: partition, records }] }];
  const answer = await kafka.ask(PRODUCE, 9, { acks: -1, timeoutMs: 30_000, topicData });
  const { errorCode, baseOffset } = answer.responses[0]?.partitionResponses[0] ?? assert.fail();
  return { errorCode, baseOffset };
}
