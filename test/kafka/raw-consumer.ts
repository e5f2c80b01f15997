/** A consumer that sends raw Fetch requests, with or without a session, and what tests of sessions share. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { batchEndOffset, batchSizeAt } from "../../src/base/index.ts";
import { FetchReads } from "../../src/protocols/kafka/fetch/reads.ts";
import { FETCH, METADATA, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { processMeter } from "../../src/server/service/index.ts";
import type { KafkaClient } from "../support/kafka-client.ts";
import { until, untilTurn } from "../support/until.ts";
import { batchOf } from "./reference/prepared.ts";

/** Versions of Fetch. */
export const BY_NAME = 12;
export const BY_ID = 13;
/** A fetch that ends only with records or an error. */
export const WAITING = { minBytes: 1, maxWaitMs: 60_000 };

/** Fetch offsets by `topic/partition`. The topic is a name or an id, depending on the version. */
export type Offsets = Readonly<Record<string, number>>;

export interface Fetched {
  readonly errorCode: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  readonly logStartOffset: number;
  readonly preferredReadReplica: number;
  readonly records: Buffer;
  /** The offset after the last batch; undefined if there is none. */
  readonly nextOffset: number | undefined;
}

export type Partitions = Record<string, Fetched>;

export interface FetchOptions {
  readonly forget?: readonly string[];
  readonly sessionId?: number;
  readonly sessionEpoch?: number;
  readonly minBytes?: number;
  readonly maxBytes?: number;
  readonly maxWaitMs?: number;
  readonly isolationLevel?: number;
  readonly partitionMaxBytes?: number;
  readonly currentLeaderEpoch?: number;
  readonly rackId?: string;
}

export class RawConsumer implements Disposable {
  readonly #client: KafkaClient;
  readonly #usesSession: boolean;
  readonly #offsets: Record<string, number> = {};
  #epoch = 0;
  version: number = BY_NAME;
  sessionId = 0;

  constructor(client: KafkaClient, usesSession = true) {
    this.#client = client;
    this.#usesSession = usesSession;
  }

  /** Changes some offsets, and fetches: incrementally if it has a session, and else all of its partitions. */
  async fetch(changes: Offsets = {}, options: FetchOptions = {}): Promise<Partitions> {
    Object.assign(this.#offsets, changes);
    for (const key of options.forget ?? []) Reflect.deleteProperty(this.#offsets, key);
    const isFull = this.sessionId === 0;
    if (isFull) this.#epoch = this.#usesSession ? 0 : -1;
    const { errorCode, sessionId, partitions } = await this.send(
      isFull ? this.#offsets : changes,
      options,
    );
    assert.equal(errorCode, 0);
    this.sessionId = sessionId;
    this.#epoch += 1;
    return partitions;
  }

  /** Sends exactly these partitions, and keeps the session id and the epoch. */
  async send(
    offsets: Offsets = {},
    {
      forget = [],
      partitionMaxBytes = 2 ** 20,
      currentLeaderEpoch = -1,
      ...rest
    }: FetchOptions = {},
  ): Promise<{ errorCode: number; sessionId: number; partitions: Partitions }> {
    const { errorCode, sessionId, responses } = await this.#client.ask(FETCH, this.version, {
      sessionId: this.sessionId,
      sessionEpoch: this.#epoch,
      topics: byTopic(Object.keys(offsets), (partition, key) => {
        return { partition, fetchOffset: offsets[key], partitionMaxBytes, currentLeaderEpoch };
      }),
      forgottenTopicsData: byTopic(forget, (partition) => partition),
      ...rest,
    });
    const partitions: Partitions = {};
    for (const response of responses) {
      const topic = this.version >= BY_ID ? response.topicId : response.topic;
      for (const { partitionIndex, abortedTransactions, ...fields } of response.partitions) {
        // The server leaves aborted batches out. The isolation level decides between null and an empty list.
        assert.deepEqual(abortedTransactions ?? [], []);
        const records = Buffer.from(fields.records ?? []);
        partitions[`${topic}/${partitionIndex}`] = {
          ...fields,
          records,
          nextOffset: endOf(records),
        };
      }
    }
    return { errorCode, sessionId, partitions };
  }

  [Symbol.dispose](): void {
    this.#client[Symbol.dispose]();
  }
}

/** One field of each partition that has it. */
export function pluck(partitions: Partitions, field: Exclude<keyof Fetched, "records">): Offsets {
  const values: Record<string, number> = {};
  for (const [key, { [field]: value }] of Object.entries(partitions)) {
    if (value !== undefined) values[key] = value;
  }
  return values;
}

/** The first partitions of a topic, each at offset 0. */
export function startOf(topic: string, count: number): Offsets {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`${topic}/${at}`, 0]));
}

/** Appends a batch to `topic/partition`. */
export async function produce(
  client: KafkaClient,
  key: string,
  records: Uint8Array = batchOf(1),
): Promise<void> {
  const [name, index] = key.split("/");
  const topicData = [{ name, partitionData: [{ index: Number(index), records }] }];
  const { responses } = await client.ask(PRODUCE, 9, { acks: -1, timeoutMs: 60_000, topicData });
  assert.equal(responses[0]?.partitionResponses[0]?.errorCode, 0);
}

export async function topicIdOf(client: KafkaClient, name: string): Promise<string> {
  const { topics } = await client.ask(METADATA, 12, {
    topics: [{ name }],
    allowAutoTopicCreation: false,
  });
  return topics[0]?.topicId ?? assert.fail("no topic");
}

/** Runs `change` while the fetch waits on a server in this process, and returns the response. */
export async function duringWait<T>(
  t: TestContext,
  fetch: () => Promise<T>,
  change: () => unknown,
): Promise<T> {
  const { mock } = t.mock.method(FetchReads.prototype, "nextCommit");
  let isSettled = false;
  const response = fetch().finally(() => (isSettled = true));
  await untilTurn(() => mock.callCount() > 0);
  mock.restore();
  await change();
  // Without a wake-up, the same response would arrive after `maxWaitMs`.
  await until(() => isSettled, "the fetch still waits", WAITING.maxWaitMs / 2, nextTurn);
  return await response;
}

/** Holds the memory of the servers in this process, except for a fraction of it. */
export function leaveFreeMemory(fraction: number): Disposable {
  const meter = processMeter();
  const account = meter.open((reason) => assert.fail(reason));
  account.hold(Math.floor(meter.free - fraction * meter.bytesMax));
  return { [Symbol.dispose]: () => account.close() };
}

function byTopic(
  keys: readonly string[],
  elementOf: (partition: number, key: string) => unknown,
): object[] {
  const topics = new Map<string, unknown[]>();
  for (const key of keys) {
    const [topic = "", partition] = key.split("/");
    const partitions = topics.get(topic) ?? [];
    partitions.push(elementOf(Number(partition), key));
    topics.set(topic, partitions);
  }
  return Array.from(topics, ([topic, partitions]) => ({ topic, topicId: topic, partitions }));
}

function endOf(records: Buffer): number | undefined {
  let end: number | undefined;
  for (let at = 0; at < records.length; at += batchSizeAt(records, at)) {
    end = batchEndOffset(records.subarray(at));
  }
  return end;
}
