/** Searches by the timestamps of records, in partitions that take several reads. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import {
  asTransactional,
  below,
  chance,
  correctNewestTime,
  encodeBatch,
  isMarkerBatch,
  batchEndOffset,
  readBatchHeader,
  seededRandom,
} from "../../src/base/index.ts";
import type { Isolation, Random, RecordInput } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { openBatch } from "../../src/storage/compression/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import {
  ADD_PARTITIONS_TO_TXN,
  END_TXN,
  INIT_PRODUCER_ID,
  LIST_OFFSETS,
  OFFSET_COMMIT,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import { ClusterLog } from "../../src/cluster/replica/cluster-log.ts";
import { ReplicaPartition } from "../../src/cluster/replica/replica-partition.ts";
import { COMPACT_AT_ONCE, compactWhole } from "../../src/cluster/replica/testing/compacted.ts";
import { firstAtTime, processMeter } from "../../src/server/service/index.ts";
import type { PartitionReader } from "../../src/server/service/index.ts";
import * as baseLimits from "../../src/base/limits.ts";
import * as limits from "../../src/server/service/limits.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { compressed, packed } from "../support/compressed.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { runCli } from "../support/server.ts";

const LARGEST = -3;
const ISOLATIONS = ["uncommitted", "committed"] as const;

/** One partition on a server of its own. */
class Subject implements AsyncDisposable {
  server!: TestServer;
  kafka!: KafkaClient;
  readonly topic: string;
  readonly #dataDir: string | undefined;

  constructor(topic: string, dataDir?: string) {
    this.topic = topic;
    this.#dataDir = dataDir;
  }

  async start(): Promise<this> {
    const topics =
      this.topic === "default" ? [] : [{ name: this.topic, settings: COMPACT_AT_ONCE }];
    // With the default limit, a round that copies much for few appends is deferred for minutes.
    const settings = { compactionInterval: 3_600_000, compactionExtraBytesPerHour: 0 };
    this.server = await startTestServer({ dataDir: this.#dataDir, topics, settings });
    this.kafka = await KafkaClient.open(this.server.kafka);
    return this;
  }

  /** Another reader each time, for which no search has an index. */
  reader(): PartitionReader {
    const gate = { enter: () => undefined, leave: () => undefined };
    const topics = new ClusterLog(this.server.agent.replica, {
      ask: () => assert.fail(),
      gate,
    });
    return topics.partition({ topic: this.topic, partition: 0 }) ?? assert.fail();
  }

  async produce(records: Uint8Array, transactionalId: string | null = null): Promise<void> {
    const topicData = [{ name: this.topic, partitionData: [{ index: 0, records }] }];
    const request = { transactionalId, acks: -1, timeoutMs: 30_000, topicData };
    const { responses } = await this.kafka.ask(PRODUCE, 9, request);
    assert.equal(responses[0]?.partitionResponses[0]?.errorCode, 0);
  }

  /** Returns a function that ends the transaction. */
  async begin(records: readonly RecordInput[]): Promise<(committed: boolean) => Promise<void>> {
    const named = { transactionalId: "writer", transactionTimeoutMs: 600_000 };
    const { producerId, producerEpoch } = await this.kafka.ask(INIT_PRODUCER_ID, 1, named);
    const ids = { ...named, producerId, producerEpoch };
    const topics = [{ name: this.topic, partitions: [0] }];
    await this.kafka.ask(ADD_PARTITIONS_TO_TXN, 2, { ...ids, topics });
    const stamp = { id: producerId, epoch: producerEpoch, sequence: 0 };
    await this.produce(asTransactional(encodeBatch(records, { nowMs: 1, stamp })), "writer");
    return async (committed) =>
      assert.equal((await this.kafka.ask(END_TXN, 2, { ...ids, committed })).errorCode, 0);
  }

  /** The offset and the timestamp, or the error. */
  async find(timestamp: number, isolation: Isolation = "committed"): Promise<number[] | number> {
    const topics = [{ name: this.topic, partitions: [{ partitionIndex: 0, timestamp }] }];
    const isolationLevel = ISOLATIONS.indexOf(isolation);
    const answer = await this.kafka.ask(LIST_OFFSETS, 7, { topics, isolationLevel });
    const found = answer.topics[0]?.partitions[0] ?? assert.fail();
    return found.errorCode === 0 ? [found.offset, found.timestamp] : found.errorCode;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.kafka[Symbol.dispose]();
    await this.server.close();
  }
}

/** The model: offset and timestamp of each record that a consumer gets. */
async function consumed(log: PartitionReader, isolation: Isolation): Promise<[number, number][]> {
  const records: [number, number][] = [];
  const end = isolation === "committed" ? log.stableOffset : log.highWatermark;
  for (let next = log.lowestOffset; next < end;) {
    for (const batch of await log.read(next, 2 ** 22, undefined, isolation)) {
      const cursor = await openBatch(batch);
      while (!isMarkerBatch(batch) && cursor.next()) {
        if (cursor.offset >= next) records.push([cursor.offset, cursor.timestampMs]);
      }
      next = batchEndOffset(batch);
    }
  }
  return records;
}

function someRecords(random: Random, step: number): RecordInput[] {
  return Array.from({ length: 1 + below(random, 4) }, () => ({
    key: Buffer.from([below(random, 30)]),
    value: Buffer.alloc(chance(random, 0.5) ? 240_000 : 1),
    // Mostly rising, and some in the year 2109.
    timestampMs: (chance(random, 0.04) ? 2 ** 42 : 0) + 3 * step + below(random, 30),
  }));
}

for (const [seed, topic] of ["default", "copied", "copied"].entries()) {
  test(`answers are those of a consumer that reads everything (${topic}, seed ${seed})`, async (t) => {
    const random = seededRandom(seed);
    await using subject = await new Subject(topic, makeFolder(t)).start();
    let endTransaction: ((committed: boolean) => Promise<void>) | undefined;
    for (let step = 0; step < 60; step++) {
      await using operator = new ClusterClient(subject.server.address);
      const { lowestOffset, stableOffset } = subject.reader();
      const some = lowestOffset + below(random, Math.ceil((stableOffset - lowestOffset) / 3) + 1);
      const records = someRecords(random, step);
      const kind = below(random, topic === "default" ? 10 : 17);
      if (step === 40) {
        await subject[Symbol.asyncDispose]();
        await subject.start();
      } else if (step === 50 && topic !== "default") {
        await endTransaction?.(true);
        endTransaction = undefined;
        await operator.ask("DeleteTopic", { name: topic });
        await operator.ask("CreateTopic", { name: topic, settings: COMPACT_AT_ONCE });
      } else if (kind === 0) {
        await operator.ask("DeleteBefore", { log: topic, partition: 0, offset: some });
      } else if (kind === 1 && some < stableOffset) {
        await operator.ask("EraseRecords", { log: topic, from: some });
      } else if (kind < 8) {
        await subject.produce(encodeBatch(records, { nowMs: 1 }));
      } else if (kind < 10) {
        await subject.produce(compressed(encodeBatch(records, { nowMs: 1 })));
      } else if (kind < 12) {
        const batch = packed(records, "lz4");
        correctNewestTime(batch, readBatchHeader(batch), [-1, 2 ** 43, 3 * step][step % 3] ?? 0);
        await subject.produce(batch);
      } else if (kind === 12) {
        await compactWhole(subject.server.agent.replica, topic);
      } else if (endTransaction === undefined) {
        endTransaction = await subject.begin(records);
      } else {
        await endTransaction(chance(random, 0.5));
        endTransaction = undefined;
      }

      const isolation = ISOLATIONS[below(random, 2)] as Isolation;
      const all = await consumed(subject.reader(), isolation);
      const largest = Math.max(0, ...all.map(([, time]) => time));
      const asked = [below(random, 3 * step + 40), largest + 1, LARGEST, 2 ** 42 + 2 * step];
      const wanted = asked.map(
        (ms) => all.find(([, time]) => time >= (ms === LARGEST ? largest : ms)) ?? [-1, -1],
      );
      const found = await Promise.all(asked.map((ms) => subject.find(ms, isolation)));
      assert.deepEqual(found, wanted, `step ${step}, ${isolation}`);
    }
  });
}

/** Twelve records of almost a span each, with the timestamps 100, 110 and so on. */
async function filled(): Promise<Subject> {
  const subject = await new Subject("copied").start();
  const value = Buffer.alloc(limits.timeSpanBytes - 1_000);
  for (let at = 0; at < 12; at++) {
    await subject.produce(
      encodeBatch([{ key: Buffer.from("k"), value }], { nowMs: 100 + 10 * at }),
    );
  }
  return subject;
}

/** Calls back with the size of each read of a partition. */
function watchReads(t: TestContext, topic: string, onRead: (bytes: number) => void): void {
  const read = Reflect.get(ReplicaPartition.prototype, "read");
  const watched: typeof read = async function (this: ReplicaPartition, ...args) {
    const batches = await read.apply(this, args);
    if (this.topic === topic) onRead(batches.reduce((sum, { length }) => sum + length, 0));
    return batches;
  };
  t.mock.method(ReplicaPartition.prototype, "read", watched);
}

test("only the first question reads the partition, also after its start is deleted", async (t) => {
  await using subject = await filled();
  let readBytes = 0;
  watchReads(t, "copied", (bytes) => (readBytes += bytes));
  const withSpans = async (timestamp: number): Promise<unknown> => {
    readBytes = 0;
    return [await subject.find(timestamp), Math.ceil(readBytes / limits.timeSpanBytes)];
  };
  assert.deepEqual(await withSpans(205), [[11, 210], 12]);
  assert.deepEqual(await withSpans(205), [[11, 210], 1]);
  assert.deepEqual(await withSpans(211), [[-1, -1], 1]);
  assert.deepEqual(await withSpans(211), [[-1, -1], 0]);
  await using operator = new ClusterClient(subject.server.address);
  await operator.ask("DeleteBefore", { log: "copied", partition: 0, offset: 2 });
  assert.deepEqual(await withSpans(150), [[5, 150], 1]);
  assert.deepEqual(await withSpans(LARGEST), [[11, 210], 1]);
});

test("a search that runs out of time fails, and the next one continues", async (t) => {
  await using subject = await filled();
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  let readMs = 0.4 * limits.kafkaSearchMs;
  let reads = 0;
  watchReads(t, "copied", () => {
    skippedMs += readMs;
    reads += 1;
  });
  t.mock.method(performance, "now", () => now() + skippedMs);
  assert.equal(await subject.find(145), KAFKA_ERROR.requestTimedOut);
  assert.deepEqual([await subject.find(145), reads], [[5, 150], 6]);

  const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: "" }];
  const topics = [{ name: "copied", partitions }];
  await subject.kafka.ask(OFFSET_COMMIT, 2, { groupId: "billing", topics });
  readMs = 0.45 * baseLimits.controlTimeoutMs;
  const { stdout, stderr } = await runCli([
    ...["group", "reset", "billing", "--topic", "copied", "--to", new Date(185).toISOString()],
    ...["--address", subject.server.address],
  ]);
  assert.match(stderr, /has reached offset 7 in partition 0 of copied/);
  assert.match(stdout, /copied +0 +0 +9/);
});

test("the searches of one subject do not keep another subject waiting", async () => {
  await using subject = await filled();
  const ended: string[] = [];
  const search = async (name: string, timestampMs: number): Promise<void> => {
    const options = { sender: name, isolation: "committed", endMs: Infinity } as const;
    await firstAtTime(subject.reader(), timestampMs, options);
    ended.push(name);
  };
  const flood = Array.from({ length: 100 }, () => search("flood", 100));
  await Promise.all([...flood, search("other", 120)]);
  assert.ok(ended.indexOf("other") < 50, `after ${ended.indexOf("other")} searches`);
});

test("without memory for a large batch, a search fails and does not guess", async () => {
  await using subject = await new Subject("copied").start();
  const value = Buffer.alloc(800_000);
  const records = [10, 20, 30].map((timestampMs) => ({ value, timestampMs }));
  await subject.produce(packed(records, "zstd"));
  const account = processMeter().open(() => undefined);
  account.hold(processMeter().free - 2 ** 24);
  const refused = await subject.find(15).finally(() => account.close());
  assert.deepEqual([refused, await subject.find(15)], [KAFKA_ERROR.requestTimedOut, [1, 20]]);
});
