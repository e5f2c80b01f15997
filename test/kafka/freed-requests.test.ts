/** The memory of a Produce request is freed with its answer, unless the log may still read it. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { decodeBatch, encodeBatch } from "../../src/base/index.ts";
import { CREATE_TOPICS, FETCH, PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { watchFreedBuffers } from "../support/freed-buffers.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

/** Several chunks of a socket. */
const VALUE_BYTES = 300_000;
const timeoutMs = 30_000;

test("the buffers of a Produce request are freed only if the log has copied all its batches", async (t) => {
  const agent = await startServer(t, { kafkaPort: "auto" });
  using client = await KafkaClient.open(agent.kafkaAddress ?? "");
  const topics = [{ name: "t", numPartitions: 1, replicationFactor: -1 }];
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs });
  const freed = watchFreedBuffers(t);

  const produce = async (batches: Readonly<Record<string, Uint8Array>>): Promise<number[]> => {
    const topicData = Object.entries(batches).map(([name, records]) => ({
      name,
      partitionData: [{ index: 0, records }],
    }));
    const { responses } = await client.ask(PRODUCE, 9, { acks: -1, timeoutMs, topicData });
    return responses.map(({ partitionResponses }) => partitionResponses[0]?.errorCode ?? NaN);
  };
  const valuesAt = async (topic: string, fetchOffset: number): Promise<Buffer[]> => {
    const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 1 }];
    const { responses } = await client.ask(FETCH, 12, { topics: [{ topic, partitions }] });
    const records = responses[0]?.partitions[0]?.records ?? assert.fail("no records");
    return decodeBatch(records).map(({ value }) => Buffer.from(value ?? []));
  };
  const batchOf = (value: Buffer): Uint8Array => encodeBatch([{ value }], { nowMs: Date.now() });
  const value = randomBytes(VALUE_BYTES);
  const freedRequests = (): number => freed.filter((bytes) => bytes > VALUE_BYTES).length;

  assert.deepEqual(await produce({ t: batchOf(value) }), [0]);
  assert.equal(freedRequests(), 1);
  assert.ok(freed.length > 1, "chunks are freed too");
  assert.deepEqual(await valuesAt("t", 0), [value]);

  assert.deepEqual(await produce({ t: batchOf(value), default: batchOf(value) }), [0, 0]);
  assert.deepEqual(await valuesAt("default", 0), [value]);
  assert.notDeepEqual(await produce({ t: batchOf(value).fill(0, 100, 200) }), [0]);
  assert.equal(freedRequests(), 1);

  // These arrive in one chunk.
  const small = ["a", "b", "c"].map((text) => Buffer.from(text));
  const answers = await Promise.all(small.map((each) => produce({ t: batchOf(each) })));
  assert.deepEqual(answers.flat(), [0, 0, 0]);
  for (const [at, each] of small.entries()) assert.deepEqual(await valuesAt("t", 2 + at), [each]);
});
