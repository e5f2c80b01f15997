/** Transactions on one server. The errors of single requests are in `reference/ask-transactions.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { BATCH_PREFIX_BYTES, isMarkerBatch, readBatchHeader } from "../../src/base/index.ts";
import { FETCH, OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { offsetOf, RawProducer, TOPIC } from "./raw-producer.ts";

const start = () => startWithLongFetches({ topics: [TOPIC] });

/** The batches for `read_committed`: their offsets, and an `m` for a marker. */
async function fetched(client: KafkaClient, fetchOffset: number, more = {}): Promise<string> {
  const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 1_000_000 }];
  const topics = [{ topic: TOPIC, partitions }];
  const request = { maxWaitMs: 0, minBytes: 1, isolationLevel: 1, topics, ...more };
  const answer = (await client.ask(FETCH, 11, request)).responses[0]?.partitions[0];
  assert.equal(answer?.errorCode, 0);
  const batches: string[] = [];
  for (let rest = answer.records ?? new Uint8Array(); rest.length > 0;) {
    const { baseOffset, batchLength } = readBatchHeader(rest);
    batches.push(`${baseOffset}${isMarkerBatch(rest) ? "m" : ""}`);
    rest = rest.subarray(BATCH_PREFIX_BYTES + batchLength);
  }
  return batches.join(" ");
}

test("kafkajs commits and aborts records with offsets, and reads only the committed ones", async (t) => {
  await using server = await start();
  const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "copier", maxInFlightRequests: 1 });
  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 50 });
  const disconnect = () => Promise.all([producer.disconnect(), consumer.disconnect()]);
  t.after(disconnect);
  await producer.connect();
  const steps = [
    ["a", "commit"],
    ["b", "abort"],
    ["c", "commit"],
    ["d", "abort"],
  ] as const;
  for (const [at, [value, result]] of steps.entries()) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: TOPIC, messages: [{ value }] });
    const topics = [{ topic: TOPIC, partitions: [{ partition: 0, offset: `${at}` }] }];
    await transaction.sendOffsets({ consumerGroupId: "input", topics });
    await transaction[result]();
  }
  using client = await KafkaClient.open(server.kafka);
  assert.equal(await offsetOf(client, "input"), 2);

  await server.client().topic(TOPIC).produce({ value: "end" });
  const read: string[] = [];
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  await new Promise<void>((resolve) => {
    void consumer.run({
      eachMessage: ({ message: { offset, value } }) => {
        read.push(`${offset} ${String(value)}`);
        if (String(value) === "end") resolve();
        return Promise.resolve();
      },
    });
  });
  await disconnect();
  assert.deepEqual(read, ["0 a", "4 c", "8 end"]);
});

test("a fetch waits at an open transaction, and gets past aborted batches with any limit", async () => {
  await using server = await start();
  using client = await KafkaClient.open(server.kafka);
  using reader = await KafkaClient.open(server.kafka);
  const first = await RawProducer.start(client, "first");
  const second = await RawProducer.start(client, "second");
  await first.send("aborted", "aborted");
  await second.send("committed");
  assert.equal(await second.end("commit"), 0);
  assert.equal(await fetched(reader, 0), "");
  assert.equal(await fetched(reader, 2), "", "beyond the stable offset");
  assert.equal(await fetched(reader, 0, { isolationLevel: 0 }), "0 1 2 3m");

  const waiting = fetched(reader, 0, { maxWaitMs: 60_000 });
  assert.equal(await first.end("abort"), 0);
  assert.equal(await waiting, "2 3m 4m");
  assert.equal(await fetched(reader, 0, { maxBytes: 1 }), "0m", "a made-up marker");
  assert.equal(await fetched(reader, 1, { maxBytes: 1 }), "1m");
  assert.equal(await fetched(reader, 0, { isolationLevel: 0 }), "0 1 2 3m 4m");
});

test("reads from the disk, also those ahead of the client, keep to the isolation level", async (t) => {
  const dataDir = makeFolder(t);
  {
    await using server = await startWithLongFetches({ topics: [TOPIC], dataDir });
    using client = await KafkaClient.open(server.kafka);
    const producer = await RawProducer.start(client, "copier");
    await producer.send("a", "b", "c", "d", "e", "f");
    assert.equal(await producer.end("abort"), 0);
  }
  await using server = await startWithLongFetches({ dataDir });
  using client = await KafkaClient.open(server.kafka);
  const answers: string[] = [];
  for (const [offset, isolationLevel] of [0, 0, 1, 1, 0, 1].entries()) {
    answers.push(await fetched(client, offset, { maxBytes: 1, isolationLevel }));
  }
  assert.deepEqual(answers, ["0", "1", "2m", "3m", "4", "5m"]);
});

test("commits of transactions, of a fenced producer and of other groups do not disturb each other", async (t) => {
  await using server = await start();
  const connect = async (): Promise<KafkaClient> => {
    const client = await KafkaClient.open(server.kafka);
    t.after(() => client[Symbol.dispose]());
    return client;
  };
  const ROUNDS = 10;
  const inTransactions = async (name: string): Promise<void> => {
    const producer = await RawProducer.start(await connect(), name);
    for (let round = 1; round <= ROUNDS; round++) {
      assert.equal(await producer.sendOffset(name, round), 0);
      assert.equal(await producer.end("commit"), 0);
      assert.equal(await offsetOf(producer.client, name, false), round);
    }
  };
  const fenced = async (): Promise<void> => {
    const one = await connect();
    const other = await connect();
    let committed = -1;
    for (let round = 1; round <= ROUNDS; round++) {
      const producer = await RawProducer.start(one, "fenced");
      assert.equal(await producer.sendOffset("fenced", round), 0);
      const [, code] = await Promise.all([
        RawProducer.start(other, "fenced"),
        producer.end("commit"),
      ]);
      if (code === 0) committed = round;
      else assert.equal(code, 90);
      assert.equal(await offsetOf(one, "fenced"), committed);
    }
  };
  const plain = async (groupId: string): Promise<void> => {
    const client = await connect();
    for (let committedOffset = 1; committedOffset <= 3 * ROUNDS; committedOffset++) {
      const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: null }];
      const request = { groupId, topics: [{ name: TOPIC, partitions }] };
      const { topics } = await client.ask(OFFSET_COMMIT, 2, request);
      assert.equal(topics[0]?.partitions[0]?.errorCode, 0);
    }
  };
  await Promise.all([inTransactions("a"), inTransactions("b"), fenced(), plain("c"), plain("d")]);
});

test("a delayed EndTxn on an abandoned connection does not end the next transaction", async () => {
  await using server = await start();
  using abandoned = await KafkaClient.open(server.kafka);
  const delayed = await RawProducer.start(abandoned, "copier");
  await delayed.send("first");
  using client = await KafkaClient.open(server.kafka);
  const producer = delayed.on(client);
  assert.equal(await producer.end("commit"), 0);
  await producer.send("second");
  await assert.rejects(delayed.end("commit"), /closed/);
  assert.equal(await producer.end("abort"), 0);
  assert.equal(await fetched(client, 0), "0 1m 3m");
});

test("`default` takes no batches of transactions, and a name with pending offsets is taken", async () => {
  await using server = await start();
  using client = await KafkaClient.open(server.kafka);
  const producer = await RawProducer.start(client, "copier");
  assert.equal(await producer.add("default"), 17);
  assert.equal(await producer.sendOffset("copiers", 1), 0);
  const body = JSON.stringify({ wait_ms: 0 });
  const url = `${server.httpUrl}/v1/work?topic=${TOPIC}&group=copiers`;
  const headers = { "content-type": "application/json" };
  assert.match(await (await fetch(url, { method: "POST", headers, body })).text(), /Kafka/);
});
