import assert from "node:assert/strict";
import { asTransactional, encodeBatch } from "../../src/base/index.ts";
import {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  END_TXN,
  INIT_PRODUCER_ID,
  OFFSET_FETCH,
  PRODUCE,
  TXN_OFFSET_COMMIT,
} from "../../src/protocols/kafka/messages/index.ts";
import type { KafkaClient } from "../support/kafka-client.ts";

/** The topic, unless a test names another one. */
export const TOPIC = "orders";

/** A transactional producer before version 2. Its methods resolve with the error codes of their requests. */
export class RawProducer {
  /** A test can replace the connection. */
  client: KafkaClient;
  readonly #ids: { transactionalId: string; producerId: number; producerEpoch: number };
  readonly #topic: string;
  #sequence = 0;

  constructor(client: KafkaClient, transactionalId: string, topic: string = TOPIC) {
    this.client = client;
    this.#topic = topic;
    this.#ids = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  static async start(
    client: KafkaClient,
    transactionalId: string,
    topic: string = TOPIC,
  ): Promise<RawProducer> {
    const producer = new RawProducer(client, transactionalId, topic);
    assert.equal(await producer.init(), 0);
    return producer;
  }

  get ids(): { transactionalId: string; producerId: number; producerEpoch: number } {
    return { ...this.#ids };
  }

  /** The same producer on another connection. */
  on(client: KafkaClient): RawProducer {
    const other = new RawProducer(client, this.#ids.transactionalId, this.#topic);
    Object.assign(other.#ids, this.#ids);
    other.#sequence = this.#sequence;
    return other;
  }

  async init(): Promise<number> {
    const request = { ...this.#ids, transactionTimeoutMs: 600_000 };
    const { errorCode, ...answer } = await this.client.ask(INIT_PRODUCER_ID, 1, request);
    this.#ids.producerId = answer.producerId;
    this.#ids.producerEpoch = answer.producerEpoch;
    return errorCode;
  }

  async add(name: string = this.#topic): Promise<number | undefined> {
    const request = { ...this.#ids, topics: [{ name, partitions: [0] }] };
    const { topics } = await this.client.ask(ADD_PARTITIONS_TO_TXN, 2, request);
    return topics[0]?.partitions[0]?.errorCode;
  }

  /** Adds the partition, and sends one batch for each value. */
  async send(...values: readonly string[]): Promise<void> {
    assert.equal(await this.add(), 0);
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.#ids;
    for (const value of values) {
      const stamp = { id, epoch, sequence: this.#sequence++ };
      const batch = encodeBatch([{ value: Buffer.from(value) }], {
        nowMs: 1,
        stamp,
        recordBytesMax: Infinity,
      });
      const partitionData = [{ index: 0, records: asTransactional(batch) }];
      const topicData = [{ name: this.#topic, partitionData }];
      const request = { transactionalId, acks: -1, timeoutMs: 60_000, topicData };
      const { responses } = await this.client.ask(PRODUCE, 9, request);
      assert.equal(responses[0]?.partitionResponses[0]?.errorCode, 0);
    }
  }

  async sendOffset(groupId: string, committedOffset: number): Promise<number | undefined> {
    const { errorCode } = await this.client.ask(ADD_OFFSETS_TO_TXN, 2, { ...this.#ids, groupId });
    if (errorCode !== 0) return errorCode;
    const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: null }];
    const request = { ...this.#ids, groupId, topics: [{ name: this.#topic, partitions }] };
    const { topics } = await this.client.ask(TXN_OFFSET_COMMIT, 3, request);
    return topics[0]?.partitions[0]?.errorCode;
  }

  async end(result: "commit" | "abort"): Promise<number> {
    const request = { ...this.#ids, committed: result === "commit" };
    return (await this.client.ask(END_TXN, 2, request)).errorCode;
  }
}

/** The committed offset in the first partition, or the error code as a text. */
export async function offsetOf(
  client: KafkaClient,
  groupId: string,
  requireStable = true,
  name: string = TOPIC,
): Promise<number | string | undefined> {
  const request = { groupId, topics: [{ name, partitionIndexes: [0] }], requireStable };
  const found = (await client.ask(OFFSET_FETCH, 7, request)).topics[0]?.partitions[0];
  return found?.errorCode === 0 ? found.committedOffset : `error ${found?.errorCode}`;
}
