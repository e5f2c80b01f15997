import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import kafkajs from "kafkajs";
import type { Admin, CompressionTypes, Kafka, Message } from "kafkajs";
import { batchCodec } from "../../../../src/base/index.ts";
import { FETCH } from "../../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import { until } from "../tools/until.ts";

/** The topic that the manual's commands name. */
export const ORDERS = "orders";
export const PARTITIONS = 3;
export const STEP_RECORDS = 300;
export const LARGE_BYTES = 5_000_000;

/** The applications of one cluster. */
export class Side implements AsyncDisposable {
  readonly address: string;
  readonly admin: Admin;
  readonly #kafka: Kafka;

  constructor(address: string) {
    this.address = address;
    this.#kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
    this.admin = this.#kafka.admin();
  }

  async create(topic: string, settings: Readonly<Record<string, string>> = {}): Promise<boolean> {
    const configEntries = Object.entries(settings).map(([name, value]) => ({ name, value }));
    const topics = [{ topic, numPartitions: PARTITIONS, configEntries }];
    return this.admin.createTopics({ topics, waitForLeaders: false });
  }

  async send(
    topic: string,
    messages: Message[],
    compression: CompressionTypes = kafkajs.CompressionTypes.None,
  ): Promise<void> {
    const producer = this.#kafka.producer({ idempotent: true });
    await producer.connect();
    await producer.send({ topic, messages, compression }).finally(() => producer.disconnect());
  }

  /** The codec of the first stored batch. */
  async codecOf(topic: string): Promise<number> {
    using client = await KafkaClient.open(this.address);
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }];
    const { responses } = await client.ask(FETCH, 4, {
      replicaId: -1,
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: 1,
      isolationLevel: 0,
      topics: [{ topic, partitions }],
    });
    return batchCodec(responses[0]?.partitions[0]?.records ?? assert.fail());
  }

  async transact(topic: string, messages: Message[], end: "commit" | "abort"): Promise<void> {
    const producer = this.#kafka.producer({ idempotent: true, transactionalId: end });
    await producer.connect();
    try {
      const transaction = await producer.transaction();
      await transaction.send({ topic, messages });
      await transaction[end]();
    } finally {
      await producer.disconnect();
    }
  }

  async writeOrders(step: string): Promise<void> {
    const messages = Array.from({ length: STEP_RECORDS }, (_, at) => ({
      key: `${step}-${at}`,
      value: String(at).padEnd(at === 1 ? LARGE_BYTES : 100),
      headers: { step },
    }));
    await this.send(ORDERS, messages);
  }

  /** Reads the orders up to the end, and commits. Each record becomes a line with all that a copy must keep. */
  async drain(groupId: string): Promise<string[][]> {
    const topic = ORDERS;
    const lines = Array.from({ length: PARTITIONS }, (): string[] => []);
    const consumer = this.#kafka.consumer({ groupId, maxWaitTimeInMs: 200 });
    try {
      await consumer.subscribe({ topic, fromBeginning: true });
      await consumer.run({
        eachMessage: ({ partition, message: { key, value, timestamp, headers } }) => {
          lines[partition]?.push([key, crc32(value ?? ""), timestamp, headers?.["step"]].join());
          return Promise.resolve();
        },
      });
      await until(`${groupId} has no lag`, async () => {
        const [committed] = await this.admin.fetchOffsets({ groupId, topics: [topic] });
        const ends = await this.admin.fetchTopicOffsets(topic);
        const isAtEnd = ends.every(({ partition, high }) =>
          committed?.partitions.some(
            (each) => each.partition === partition && each.offset === high,
          ),
        );
        return isAtEnd || undefined;
      });
    } finally {
      await consumer.disconnect();
    }
    return lines;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.admin.disconnect();
  }
}
