/** The times of records: those that the log sets, and searches by them. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  checkBatchChecksum,
  correctNewestTime,
  encodeBatch,
  readBatchHeader,
  replaceRecords,
} from "../../src/base/index.ts";
import type { BatchHeader, ProducerStamp } from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { encodeLz4 } from "../../src/storage/compression/index.ts";
import {
  CREATE_TOPICS,
  FETCH,
  INIT_PRODUCER_ID,
  LIST_OFFSETS,
  OFFSET_COMMIT,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { compressed, packed } from "../support/compressed.ts";
import { KafkaClient } from "../support/kafka-client.ts";

const ENCODERS = { none: (block: Uint8Array) => block, gzip: gzipSync, lz4: encodeLz4 } as const;
type Codec = keyof typeof ENCODERS;
const CODECS = Object.keys(ENCODERS) as Codec[];

function batchOf(times: readonly number[], codec: Codec, stamp?: ProducerStamp): Uint8Array {
  const records = times.map((timestampMs) => ({ value: Buffer.from("v"), timestampMs }));
  const plain = encodeBatch(records, { nowMs: 0, stamp });
  const block = ENCODERS[codec](plain.subarray(BATCH_OVERHEAD_BYTES));
  return replaceRecords(plain, block, BATCH_CODEC[codec]);
}

function claiming(newestMs: number, batch: Uint8Array): Uint8Array {
  correctNewestTime(batch, readBatchHeader(batch), newestMs);
  return batch;
}

describe("the times of records", () => {
  let server: TestServer;
  let client: KafkaClient;
  before(async () => {
    server = await startTestServer();
    client = await KafkaClient.open(server.kafka);
  });
  after(async () => {
    client[Symbol.dispose]();
    await server.close();
  });

  const create = async (name: string, type = "CreateTime"): Promise<void> => {
    const configs = [{ name: "message.timestamp.type", value: type }];
    const topic = { name, numPartitions: 1, replicationFactor: -1, assignments: [], configs };
    const { topics } = await client.ask(CREATE_TOPICS, 4, { topics: [topic], timeoutMs: 5_000 });
    assert.equal(topics[0]?.errorCode, 0);
  };

  const produce = async (name: string, records: Uint8Array) => {
    const topicData = [{ name, partitionData: [{ index: 0, records }] }];
    const { responses } = await client.ask(PRODUCE, 9, { acks: -1, timeoutMs: 30_000, topicData });
    const answer = responses[0]?.partitionResponses[0];
    assert.equal(answer?.errorCode, 0);
    return answer;
  };

  const firstHeader = async (topic: string): Promise<BatchHeader> => {
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }];
    const request = { maxWaitMs: 0, minBytes: 1, topics: [{ topic, partitions }] };
    const { responses } = await client.ask(FETCH, 11, request);
    const batch = responses[0]?.partitions[0]?.records as Uint8Array;
    const header = readBatchHeader(batch);
    checkBatchChecksum(batch, header);
    return header;
  };

  /** The offset and the time, or the error. */
  const find = async (name: string, timestamp: number, version = 11) => {
    const request = { topics: [{ name, partitions: [{ partitionIndex: 0, timestamp }] }] };
    const { topics } = await client.ask(LIST_OFFSETS, version, request);
    const found = topics[0]?.partitions[0] ?? assert.fail("there is an answer");
    return found.errorCode === 0 ? [found.offset, found.timestamp] : found.errorCode;
  };

  for (const codec of CODECS) {
    test(`searches are exact whatever the header claims (${codec})`, async () => {
      const topic = `claims-${codec}`;
      await create(topic);
      const first = await produce(topic, claiming(-1, batchOf([10, 30, 20], codec)));
      assert.equal(first.logAppendTimeMs, -1);
      await produce(topic, claiming(999, batchOf([25, 40], codec)));
      await produce(topic, claiming(50, batchOf([45, 70, 70, 50], codec)));
      await produce(topic, batchOf([70, 60], codec));
      assert.deepEqual(await Promise.all([0, 11, 31, 51, 71, -3].map((ms) => find(topic, ms))), [
        [0, 10],
        [1, 30],
        [4, 40],
        [6, 70],
        [-1, -1],
        [6, 70],
      ]);
      assert.equal((await firstHeader(topic)).maxTimestamp, 30);
    });

    test(`LogAppendTime replaces the times, and a repeated batch is recognised (${codec})`, async () => {
      const topic = `stamped-${codec}`;
      await create(topic, "LogAppendTime");
      const request = { transactionalId: null, transactionTimeoutMs: 0 };
      const { producerId: id } = await client.ask(INIT_PRODUCER_ID, 4, request);
      const batch = batchOf([1, 2], codec, { id, epoch: 0, sequence: 0 });
      const beforeMs = Date.now();
      const answer = await produce(topic, batch);
      assert.ok(answer.logAppendTimeMs >= beforeMs);
      assert.deepEqual(await produce(topic, batch), answer);
      const { attributes, maxTimestamp } = await firstHeader(topic);
      assert.equal(attributes, BATCH_ATTRIBUTES.logAppendTime | BATCH_CODEC[codec]);
      assert.equal(maxTimestamp, answer.logAppendTimeMs);
      assert.deepEqual(await find(topic, 3), [0, maxTimestamp]);
      assert.deepEqual(await find(topic, -1), [2, -1]);
    });
  }

  test("LogAppendTime applies to the appends and reads of our client", async () => {
    await create("own", "LogAppendTime");
    await using log = connect(server.address);
    const topic = log.topic("own");
    const beforeMs = Date.now();
    const { offset, timestampMs } = await topic.produce({ value: "v", timestampMs: 2 });
    assert.ok(timestampMs >= beforeMs);
    assert.equal((await topic.read(offset)).timestampMs, timestampMs);
    // The server encodes a record with many headers before it appends it.
    const headers = Array.from({ length: 5 }, () => ({ key: "k", value: "v" }));
    const encoded = await topic.produce({ value: "v", timestampMs: 2, headers });
    assert.equal((await topic.read(encoded.offset)).timestampMs, encoded.timestampMs);
  });

  test("a time far after the append is found in a small partition", async () => {
    await create("ahead");
    const aheadMs = Date.now() + 3_000_000;
    for (const ms of [1, aheadMs, 2]) await produce("ahead", batchOf([ms], "none"));
    assert.deepEqual(await find("ahead", aheadMs - 1), [1, aheadMs]);
    assert.deepEqual(await find("ahead", -3), [1, aheadMs]);
  });

  test("a large batch is searched too, and an unreadable one counts as a whole", async () => {
    await create("large");
    const value = Buffer.alloc(800_000);
    const records = [10, 20, 30].map((timestampMs) => ({ value, timestampMs }));
    await produce("large", claiming(-1, packed(records, "zstd")));
    await produce(
      "large",
      compressed(batchOf([40, 50], "none"), Buffer.from("no lz4"), BATCH_CODEC.lz4),
    );
    assert.deepEqual(await find("large", 15), [1, 20]);
    assert.deepEqual(await find("large", 45), [3, 50]);
    assert.deepEqual(await find("large", 51), [-1, -1]);
  });

  test("each special time needs its version", async () => {
    await create("special");
    assert.deepEqual(await find("special", -3), [-1, -1]);
    const specials = [
      [-4, 8, 0],
      [-5, 9, -1],
      [-6, 11, -1],
    ] as const;
    for (const [timestamp, version, offset] of specials) {
      assert.deepEqual(await find("special", timestamp, version), [offset, -1]);
      assert.equal(await find("special", timestamp, version - 1), 35);
    }
    assert.equal(await find("special", -7), 35);
  });

  test("a group is reset by the times of records, and deleted records are no lag", async () => {
    const group = "billing";
    const topic = "imported";
    await create(topic);
    await produce(topic, batchOf([1_000, 2_000, 3_000, 4_000], "gzip"));
    const topics = [
      {
        name: topic,
        partitions: [{ partitionIndex: 0, committedOffset: -2, committedMetadata: "" }],
      },
    ];
    await client.ask(OFFSET_COMMIT, 8, {
      groupId: group,
      generationIdOrMemberEpoch: -1,
      memberId: "",
      topics,
    });
    await using cluster = new ClusterClient(server.address);
    assert.deepEqual((await cluster.ask("DescribeGroup", { group })).partitions, []);
    const reset = async (ms: number): Promise<number | undefined> => {
      const request = { group, topic, partition: undefined, to: new Date(ms) };
      return (await cluster.ask("ResetGroup", request)).partitions[0]?.newOffset;
    };
    assert.deepEqual([await reset(2_500), await reset(5_000), await reset(0)], [2, 4, 0]);
    await cluster.ask("DeleteBefore", { log: topic, partition: 0, offset: 3 });
    assert.equal((await cluster.ask("DescribeGroup", { group })).lagRecords, 1);
    assert.deepEqual(await find(topic, 0), [3, 4_000]);
  });
});
