/** A consumer catches up on segments that a server has sorted by itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBatch, encodeBatch, splitBatches } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { ReadAhead } from "../../src/protocols/kafka/fetch/read-ahead.ts";
import {
  CREATE_TOPICS,
  DELETE_TOPICS,
  FETCH,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import { TailCache } from "../../src/storage/log/read/tail-cache.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import { disableFetchDeadline } from "../support/fetch-deadline.ts";
import { watchFreedBuffers } from "../support/freed-buffers.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const PARTITIONS = 16;
const RECORDS = 600;
const PARTITION_BYTES_MAX = 100_000;
const timeoutMs = 30_000;

const valueAt = (partition: number, offset: number): string => `${partition} ${offset}`.padEnd(500);

test("a consumer gets every record of sorted segments, whose buffers are read ahead and freed", async (t) => {
  const swaps = t.mock.method(Segment.prototype, "useFile").mock;
  const agent = await startServer(t, { kafkaPort: "auto", segmentBytes: 2 * 2 ** 20 });
  using client = await KafkaClient.open(agent.kafkaAddress ?? "");
  const topics = [{ name: "t", numPartitions: PARTITIONS, replicationFactor: -1 }];
  await client.ask(CREATE_TOPICS, 4, { topics, timeoutMs });
  const offsets = Array.from({ length: PARTITIONS }, () => 0);
  for (let offset = 0; offset < RECORDS; offset++) {
    const partitionData = offsets.map((_, index) => ({
      index,
      records: encodeBatch([{ value: Buffer.from(valueAt(index, offset)) }], { nowMs: 1 }),
    }));
    await client.ask(PRODUCE, 9, {
      acks: -1,
      timeoutMs,
      topicData: [{ name: "t", partitionData }],
    });
  }
  await until(() => swaps.calls.filter(({ arguments: [file] }) => file.sorted).length === 2);

  disableFetchDeadline(t);
  t.mock.method(TailCache.prototype, "read", () => undefined);
  const freed = watchFreedBuffers(t);
  const takes = t.mock.method(ReadAhead.prototype, "take").mock;
  const erased = new Set<string>();
  const fetch = async (): Promise<void> => {
    const partitions = offsets.map((fetchOffset, partition) => {
      return { partition, fetchOffset, partitionMaxBytes: PARTITION_BYTES_MAX };
    });
    const request = { maxBytes: 3 * PARTITION_BYTES_MAX, topics: [{ topic: "t", partitions }] };
    const { responses } = await client.ask(FETCH, 12, request);
    for (const { partitionIndex: at, records } of responses[0]?.partitions ?? []) {
      const batches = splitBatches(records ?? new Uint8Array());
      for (const { offset, value } of batches.flatMap((batch) => decodeBatch(batch))) {
        const next = offsets[at] as number;
        assert.deepEqual(
          [offset, String(value && Buffer.from(value))],
          [erased.has(`${at} ${next}`) ? next + 1 : next, valueAt(at, offset)],
        );
        offsets[at] = offset + 1;
      }
    }
  };
  await fetch();
  takes.resetCalls();
  await fetch();
  assert.ok(
    await takes.calls[0]?.result,
    "the first partition that was left out is not read ahead",
  );
  assert.ok(
    freed.some((bytes) => bytes > PARTITION_BYTES_MAX / 2),
    "no sent batches are freed",
  );
  for (let left = RECORDS; left > 0 && Math.min(...offsets) < RECORDS; left--) await fetch();
  assert.deepEqual(new Set(offsets), new Set([RECORDS]));

  await t.test(
    "a session serves neighbouring partitions together, in any order of the request",
    async () => {
      using other = await KafkaClient.open(agent.kafkaAddress ?? "");
      const partitions = [9, 8, 7, 3, 15, 1, 12, 2].map((partition) => {
        return { partition, fetchOffset: 0, partitionMaxBytes: PARTITION_BYTES_MAX };
      });
      const maxBytes = 3 * PARTITION_BYTES_MAX;
      const expected = t.mock.method(ReadAhead.prototype, "expect").mock;
      const request = { maxBytes, sessionEpoch: 0, topics: [{ topic: "t", partitions }] };
      const { sessionId } = await other.ask(FETCH, 12, request);
      const planned = expected.calls.map(({ arguments: [log] }) => log.partition);
      assert.deepEqual(planned, [9, 8, 7, 1, 2, 3]);
      const { responses } = await other.ask(FETCH, 12, {
        maxBytes,
        sessionId,
        sessionEpoch: 1,
        topics: [],
      });
      assert.deepEqual(
        responses[0]?.partitions.map((each) => each.partitionIndex),
        [1, 2, 3],
      );
    },
  );

  await t.test("a full response survives the deletion of a topic that it leaves out", async () => {
    using admin = await KafkaClient.open(agent.kafkaAddress ?? "");
    const doomed = [{ name: "u", numPartitions: 1, replicationFactor: -1 }];
    await admin.ask(CREATE_TOPICS, 4, { topics: doomed, timeoutMs });
    takes.mockImplementationOnce(async () => {
      await admin.ask(DELETE_TOPICS, 4, { topicNames: ["u"], timeoutMs });
      return undefined;
    });
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: PARTITION_BYTES_MAX }];
    const both = ["t", "u"].map((topic) => ({ topic, partitions }));
    const { responses } = await client.ask(FETCH, 12, { maxBytes: 1, topics: both });
    assert.deepEqual(
      responses.map((each) => each.partitions[0]?.errorCode),
      [KAFKA_ERROR.none, KAFKA_ERROR.unknownTopicOrPartition],
    );
  });

  await t.test("an erasure during the read skips only its own record", async () => {
    offsets.fill(0);
    await fetch();
    const partition = offsets.indexOf(0);
    await using operator = new ClusterClient(agent.rpcAddress);
    await operator.ask("EraseRecords", { log: "t", partition, from: 5, to: 6 });
    erased.add(`${partition} 5`);
    for (let left = RECORDS; left > 0 && Math.min(...offsets) < RECORDS; left--) await fetch();
    assert.deepEqual(new Set(offsets), new Set([RECORDS]));
  });
});
