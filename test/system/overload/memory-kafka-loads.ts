/** Ordinary Kafka requests that need much more memory than their bytes, and the topics that they ask for. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { encodeBatch } from "../../../src/base/index.ts";
import {
  CREATE_TOPICS,
  DESCRIBE_CONFIGS,
  FETCH,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_FETCH,
  PRODUCE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { requestFrame } from "../../support/kafka-frames.ts";

const MiB = 2 ** 20;
const TOPIC_RESOURCE = 2;
const TOPIC_EXISTS = 36;
const ATTEMPTS_MAX = 50;
const RETRY_MS = 100;

const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const batchOf = (bytes: number): Uint8Array =>
  encodeBatch([{ value: Buffer.alloc(bytes, "a") }], { nowMs: 1 });

const NARROW = range(10_000).map((at) => `narrow-${at}`);
const WIDE = range(10).map((at) => `wide-${at}`);
const WIDE_PARTITIONS = 1_000;
const BACKLOG_PARTITIONS = 12;

export interface KafkaLoad {
  readonly name: string;
  readonly connections: number;
  /** What each connection sends. */
  readonly request: () => Buffer;
  /** A shorter answer shows that the request was refused, and was no load. */
  readonly answerBytesMin: number;
  /** The clients begin to read after this time. */
  readonly pauseMs?: number;
}

function fetchOf(topics: readonly string[], count: number): Buffer {
  const partitions = range(count).map((partition) => ({
    partition,
    fetchOffset: 0,
    partitionMaxBytes: MiB,
  }));
  return requestFrame(FETCH, 11, {
    maxWaitMs: 3_000,
    minBytes: 1,
    maxBytes: 50 * MiB,
    topics: topics.map((topic) => ({ topic, partitions })),
  });
}

function produceOf(names: readonly string[], count: number, records: Uint8Array): object {
  const partitionData = range(count).map((index) => ({ index, records }));
  return { acks: -1, timeoutMs: 60_000, topicData: names.map((name) => ({ name, partitionData })) };
}

/** What consumers send all the time, and all at once after a failover. */
export const CONSUMER_LOADS: readonly KafkaLoad[] = [
  {
    name: "200 waiting fetches of 10,000 partitions",
    connections: 200,
    request: () => fetchOf(WIDE, WIDE_PARTITIONS),
    answerBytesMin: 400_000,
  },
  {
    name: "400 Metadata requests for 10,000 topics",
    connections: 400,
    request: () => requestFrame(METADATA, 9, { topics: null }),
    answerBytesMin: 500_000,
  },
  {
    name: "an OffsetFetch that repeats a partition 300,000 times",
    connections: 1,
    request: () => {
      const topics = [{ name: "backlog", partitionIndexes: new Array<number>(300_000).fill(0) }];
      return requestFrame(OFFSET_FETCH, 5, { groupId: "verbose", topics });
    },
    answerBytesMin: 4_096,
  },
  {
    name: "200 consumers that catch up, and read late",
    connections: 200,
    request: () => fetchOf(["backlog"], BACKLOG_PARTITIONS),
    answerBytesMin: 250_000,
    pauseMs: 1_000,
  },
];

export const OTHER_LOADS: readonly KafkaLoad[] = [
  {
    name: "10 DescribeConfigs requests for 3,000 topics",
    connections: 10,
    request: () => {
      const resources = NARROW.slice(0, 3_000).map((resourceName) => ({
        resourceType: TOPIC_RESOURCE,
        resourceName,
        configurationKeys: null,
      }));
      return requestFrame(DESCRIBE_CONFIGS, 2, { resources, includeSynonyms: true });
    },
    answerBytesMin: 5 * MiB,
  },
  {
    name: "60 Produce requests of 16 MB",
    connections: 60,
    // The topic is unknown, so that the test does not write a gigabyte.
    request: () => requestFrame(PRODUCE, 8, produceOf(["unknown"], 16, batchOf(1_000_000))),
    answerBytesMin: 16 * 20,
  },
  {
    name: "5 Produce requests for 10,000 partitions",
    connections: 5,
    request: () => requestFrame(PRODUCE, 8, produceOf(NARROW, 1, batchOf(1))),
    answerBytesMin: 400_000,
  },
];

/** Creates the topics, the records and the offset that the loads ask for. */
export async function prepareLoads(leader: () => Promise<string>): Promise<void> {
  const topicOf = (name: string, numPartitions: number): object => ({
    name,
    numPartitions,
    replicationFactor: -1,
  });
  const topics = [
    topicOf("regular", 1),
    topicOf("backlog", BACKLOG_PARTITIONS),
    ...WIDE.map((name) => topicOf(name, WIDE_PARTITIONS)),
    ...NARROW.map((name) => topicOf(name, 1)),
  ];
  for (let at = 0; at < topics.length; at += 200) {
    const some = topics.slice(at, at + 200);
    await untilDone(leader, async (client) => {
      const created = await client.ask(CREATE_TOPICS, 4, { topics: some, timeoutMs: 60_000 });
      return created.topics.filter(({ errorCode }) => errorCode !== TOPIC_EXISTS);
    });
  }
  const backlog = produceOf(["backlog"], BACKLOG_PARTITIONS, batchOf(250_000));
  for (let round = 0; round < 4; round++) {
    await untilDone(leader, async (client) => {
      const { responses } = await client.ask(PRODUCE, 8, backlog);
      return responses.flatMap(({ partitionResponses }) => partitionResponses);
    });
  }
  const partition = { partitionIndex: 0, committedOffset: 1, committedMetadata: "x".repeat(4_096) };
  const commit = { groupId: "verbose", topics: [{ name: "backlog", partitions: [partition] }] };
  await untilDone(leader, async (client) => {
    const committed = await client.ask(OFFSET_COMMIT, 7, commit);
    return committed.topics.flatMap(({ partitions }) => partitions);
  });
}

/** On a busy machine, the leader can change at any time. */
async function untilDone(
  leader: () => Promise<string>,
  ask: (client: KafkaClient) => Promise<readonly { readonly errorCode: number }[]>,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    using client = await KafkaClient.open(await leader());
    const failed = (await ask(client)).find(({ errorCode }) => errorCode !== 0);
    if (failed === undefined) return;
    assert.ok(attempt < ATTEMPTS_MAX, JSON.stringify(failed));
    await sleep(RETRY_MS);
  }
}

/** For each connection, the size of its answer; undefined if it was closed before the end of it. */
export function sendLoad(load: KafkaLoad, address: string): Promise<number | undefined>[] {
  const request = load.request();
  const [host = "", port] = address.split(":");
  return range(load.connections).map(
    () =>
      new Promise((resolve) => {
        const socket = connect({ host, port: Number(port) });
        let head = Buffer.alloc(0);
        let bytes = 0;
        socket.on("error", () => undefined).on("close", () => resolve(undefined));
        socket.write(request);
        const read = (chunk: Buffer): void => {
          if (head.length < 4) head = Buffer.concat([head, chunk.subarray(0, 4)]);
          bytes += chunk.length;
          if (head.length < 4 || bytes < 4 + head.readInt32BE()) return;
          resolve(bytes);
          socket.destroy();
        };
        setTimeout(() => socket.on("data", read), load.pauseMs ?? 0);
      }),
  );
}
