/** What a server reads ahead for a consumer that catches up. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { batchEndOffset, encodeBatch } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import {
  CREATE_TOPICS,
  DELETE_RECORDS,
  DELETE_TOPICS,
  FETCH,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import { processKafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { disableFetchDeadline } from "../support/fetch-deadline.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { watchReadAhead } from "../support/read-ahead.ts";
import { startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const memory = processKafkaMemory();
/** More than the log keeps in memory. */
const BATCHES = 24;
const VALUE_BYTES = 900_000;
const timeoutMs = 30_000;

test("a consumer gets every batch, and none that was removed after it was read ahead", async (t) => {
  const prefetched = watchReadAhead(t);
  const agent = await startServer(t, { kafkaPort: "auto" });
  using client = await KafkaClient.open(agent.kafkaAddress ?? "");
  await using operator = new ClusterClient(agent.rpcAddress);
  const topics = [{ name: "t", numPartitions: 1, replicationFactor: -1 }];
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs });
  const valueAt = (offset: number): Buffer => Buffer.alloc(VALUE_BYTES, `<${offset}>`);
  for (let offset = 0; offset < BATCHES; offset++) {
    const records = encodeBatch([{ value: valueAt(offset) }], { nowMs: Date.now() });
    const topicData = [{ name: "t", partitionData: [{ index: 0, records }] }];
    await client.ask(PRODUCE, 9, { acks: -1, timeoutMs, topicData });
  }
  const fetch = async (fetchOffset: number, by = client) => {
    const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 2 ** 20 }];
    const { responses } = await by.ask(FETCH, 12, { topics: [{ topic: "t", partitions }] });
    const { errorCode, records } = responses[0]?.partitions[0] ?? assert.fail("no partition");
    return { errorCode, records: Buffer.from(records ?? []) };
  };
  /** Resolves when the batch at the offset is read ahead. */
  const approach = async (offset: number, by = client): Promise<void> => {
    await fetch(offset - 2, by);
    await fetch(offset - 1, by);
    await prefetched(offset);
  };

  for (let offset = 0; offset < BATCHES; offset++) {
    const { records } = await fetch(offset);
    assert.equal(batchEndOffset(records), offset + 1);
    assert.ok(records.includes(valueAt(offset)));
  }
  // The read-ahead of the first cached batch is never used, and must expire.
  await until(() => memory.aheadBytes === 0);
  disableFetchDeadline(t);

  {
    using leaving = await KafkaClient.open(agent.kafkaAddress ?? "");
    await approach(2, leaving);
  }
  await until(() => memory.aheadBytes === 0);

  await approach(2);
  await operator.ask("EraseRecords", { log: "t", partition: 0, from: 2, to: 3 });
  assert.equal((await fetch(2)).records.includes("<2>"), false);

  await approach(6);
  const partitions = [{ partitionIndex: 0, offset: 7 }];
  await client.ask(DELETE_RECORDS, 1, { topics: [{ name: "t", partitions }], timeoutMs });
  assert.equal((await fetch(6)).errorCode, KAFKA_ERROR.offsetOutOfRange);

  await approach(9);
  await client.ask(DELETE_TOPICS, 4, { topicNames: ["t"], timeoutMs });
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs });
  assert.equal((await fetch(9)).errorCode, KAFKA_ERROR.offsetOutOfRange);
  assert.equal(memory.aheadBytes, 0);
});

test("a response leaves out a partition if only a part of what was read ahead would fit", async (t) => {
  disableFetchDeadline(t);
  const prefetched = watchReadAhead(t);
  const agent = await startServer(t, { kafkaPort: "auto" });
  using client = await KafkaClient.open(agent.kafkaAddress ?? "");
  const topics = [{ name: "t", numPartitions: 2, replicationFactor: -1 }];
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs });
  const records = encodeBatch([{ value: Buffer.alloc(VALUE_BYTES / 2) }], { nowMs: Date.now() });
  const partitionData = [0, 1].map((index) => ({ index, records }));
  for (let offset = 0; offset < BATCHES; offset++) {
    await client.ask(PRODUCE, 9, {
      acks: -1,
      timeoutMs,
      topicData: [{ name: "t", partitionData }],
    });
  }
  /** The number of batches of each partition, of which the client takes two at a time. */
  const fetch = async (offsets: readonly number[], batchesMax: number): Promise<number[]> => {
    const partitionMaxBytes = 2 * records.length;
    const partitions = offsets.map((fetchOffset, partition) => ({
      partition,
      fetchOffset,
      partitionMaxBytes,
    }));
    const request = { maxBytes: batchesMax * records.length, topics: [{ topic: "t", partitions }] };
    const { responses } = await client.ask(FETCH, 12, request);
    return (responses[0]?.partitions ?? []).map(
      (each) => (each.records?.length ?? 0) / records.length,
    );
  };
  for (const offset of [0, 2]) assert.deepEqual(await fetch([offset, offset], 4), [2, 2]);
  for (const partition of [0, 1]) await prefetched(4, partition);
  assert.deepEqual(await fetch([4, 4], 3), [2, 0]);
  assert.deepEqual(await fetch([6, 4], 2), [0, 2]);
});
