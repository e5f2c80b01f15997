import { BATCH_CODEC } from "../../../src/base/index.ts";
import {
  DELETE_RECORDS,
  FETCH,
  INIT_PRODUCER_ID,
  LIST_OFFSETS,
  OFFSET_FOR_LEADER_EPOCH,
  PRODUCE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { JAVA_BATCHES } from "../../support/compressed-samples.ts";
import type { Interview } from "./interview.ts";
import {
  append,
  batchOf,
  changed,
  CONTROL,
  createTopic,
  FIRST_MS,
  produceTo,
  topicIdOf,
  TRANSACTIONAL,
  UNKNOWN_TOPIC_ID,
  withAttributes,
} from "./prepared.ts";

const HOUR_MS = 3_600_000;
const UNKNOWN_EPOCH = 1_000;

/** Batches that are accepted, and those that are not. */
export async function askToProduce(interview: Interview): Promise<void> {
  await createTopic(interview, "written");
  const batch = batchOf(2);
  const ask = (title: string, records: Uint8Array | null, rest = {}, topic = "written") =>
    interview.ask(`Produce ${title}`, PRODUCE, 9, produceTo(topic, records, rest));
  const byId = (topicId: string): object => ({
    topicData: [{ name: "written", topicId, partitionData: [{ index: 0, records: batch }] }],
  });
  const id = await topicIdOf(interview, "written");
  await interview.askInAll("Produce", PRODUCE, produceTo("written", batch, byId(id)));
  const toUnknown = produceTo("written", batch, byId(UNKNOWN_TOPIC_ID));
  await interview.ask("Produce to an unknown topic id", PRODUCE, 13, toUnknown);
  await ask("to an unknown topic", batch, {}, "unknown");
  await ask("to a topic with an invalid name", batch, {}, "a b");
  const partitionData = [{ index: 7, records: batch }];
  await ask("to an unknown partition", batch, { topicData: [{ name: "written", partitionData }] });
  const valid = { index: 0, records: batch };
  const two = [{ name: "written", partitionData: [valid, { index: 7, records: batch }] }];
  await ask("to a known and an unknown partition", batch, { topicData: two });
  await ask("nothing", null, { topicData: [] });
  await ask("with acks=1", batch, { acks: 1 });
  await ask("with acks=2", batch, { acks: 2 });

  await ask("an empty batch", Buffer.alloc(0));
  await ask("two batches", Buffer.concat([batch, batch]));
  await ask("a truncated batch", batch.subarray(0, -1));
  await ask("a wrong checksum", Buffer.from(batch).fill(0xff, batch.length - 1));
  const changes: Readonly<Record<string, (copy: Buffer) => void>> = {
    "the format of 2015": (copy) => copy.writeInt8(1, 16),
    "a later format": (copy) => copy.writeInt8(3, 16),
    "an offset that is not 0": (copy) => copy.writeInt8(1, 7),
    "a wrong number of records": (copy) => copy.writeInt32BE(3, 57),
    "a wrong last offset": (copy) => copy.writeInt32BE(7, 23),
    "a count of 0 records": (copy) => copy.writeInt32BE(0, 57),
    "a negative number of records": (copy) => copy.writeInt32BE(-1, 57),
  };
  for (const [title, change] of Object.entries(changes)) await ask(title, changed(batch, change));
  await ask("a control batch", withAttributes(batch, CONTROL));
  for (const [codec, attributes] of Object.entries({ ...BATCH_CODEC, unknown: 5 })) {
    if (codec !== "none") {
      await ask(`bytes that are not compressed with ${codec}`, withAttributes(batch, attributes));
    }
  }
  const zstd = produceTo("written", withAttributes(batch, BATCH_CODEC.zstd));
  await interview.ask("Produce zstd in a version before it", PRODUCE, 6, zstd);
  await ask("a time in two hours", batchOf(1, Date.now() + 2 * HOUR_MS));
  await createTopic(interview, "small", 1, [{ name: "max.message.bytes", value: "100" }]);
  await ask("more than max.message.bytes", batchOf(20), {}, "small");
}

/** Idempotent producers. */
export async function askAsProducer(interview: Interview): Promise<void> {
  const noTransaction = { transactionalId: null, transactionTimeoutMs: 60_000 };
  // Kafka loads the coordinator of transactions first.
  await interview.until(INIT_PRODUCER_ID, 4, noTransaction, ({ errorCode }) => errorCode === 0);
  await interview.askInAll("InitProducerId", INIT_PRODUCER_ID, noTransaction);
  const earlier = { ...noTransaction, producerId: 4_000, producerEpoch: 3 };
  await interview.ask("InitProducerId with an earlier id", INIT_PRODUCER_ID, 4, earlier);

  await createTopic(interview, "numbered");
  const { producerId: id } = await interview.prepare(INIT_PRODUCER_ID, 4, noTransaction);
  const send = (title: string, epoch: number, sequence: number, producer = id) => {
    const batch = batchOf(1, FIRST_MS, { id: producer, epoch, sequence });
    return interview.ask(`Produce ${title}`, PRODUCE, 9, produceTo("numbered", batch));
  };
  for (let sequence = 0; sequence < 7; sequence++) {
    await send(`batch ${sequence} of a producer`, 0, sequence);
  }
  await send("a batch again", 0, 6);
  await send("the fifth last batch again", 0, 2);
  await send("the sixth last batch again", 0, 1);
  await send("a batch after a gap", 0, 9);
  await send("a higher epoch that does not begin with 0", 1, 5);
  await send("a higher epoch", 1, 0);
  await send("the earlier epoch", 0, 7);
  await send("an unknown producer", 3, 17, 123_456);
  await send("the next batch of that producer", 3, 18, 123_456);

  const transactionalId = "transaction";
  const stamped = batchOf(1, FIRST_MS, { id, epoch: 1, sequence: 1 });
  const inTransaction = withAttributes(stamped, TRANSACTIONAL);
  const ask = (title: string, batch: Buffer, rest = {}) =>
    interview.ask(`Produce ${title}`, PRODUCE, 9, produceTo("numbered", batch, rest));
  await ask("a transactional batch without a transaction", inTransaction);
  await ask("a plain batch with the name of a transaction", stamped, { transactionalId });
}

type Place = readonly [topic: string, partition: number, offset: number];

/** Reads records with all limits, and from places without records. */
export async function askToFetch(interview: Interview): Promise<void> {
  await createTopic(interview, "read", 2);
  await append(interview, "read", batchOf(3), batchOf(2), batchOf(1));
  const topicId = await topicIdOf(interview, "read");
  const from = (places: readonly Place[], rest = {}, inPartition = {}): object => ({
    maxWaitMs: 0,
    minBytes: 1,
    topics: places.map(([topic, partition, fetchOffset]) => ({
      topic,
      topicId: topic === "read" ? topicId : UNKNOWN_TOPIC_ID,
      partitions: [{ partition, fetchOffset, partitionMaxBytes: 1_000_000, ...inPartition }],
    })),
    ...rest,
  });
  const ask = (title: string, place: Place, rest = {}, inPartition = {}, version = 12) =>
    interview.ask(`Fetch ${title}`, FETCH, version, from([place], rest, inPartition));
  const start: Place = ["read", 0, 0];
  await interview.askInAll("Fetch", FETCH, from([start]));
  await interview.askInAll("Fetch from an unknown topic", FETCH, from([["unknown", 0, 0]]));
  await ask("within a batch", ["read", 0, 4]);
  await ask("at the end", ["read", 0, 6]);
  await ask("beyond the end", ["read", 0, 7]);
  await ask("from a negative offset", ["read", 0, -1]);
  await ask("from an empty partition", ["read", 1, 0]);
  await ask("from an unknown partition", ["read", 7, 0]);
  await ask("from a topic with an invalid name", ["a b", 0, 0]);
  await ask("one byte of a partition", start, {}, { partitionMaxBytes: 1 });
  await ask("one byte", start, { maxBytes: 1 });
  await ask("committed records", start, { isolationLevel: 1 });
  await ask("with an unknown epoch", start, {}, { currentLeaderEpoch: UNKNOWN_EPOCH });
  await ask("with a last epoch", start, {}, { lastFetchedEpoch: UNKNOWN_EPOCH });
  await ask("nothing", start, { topics: [] });
  await createTopic(interview, "packed");
  await append(interview, "packed", Buffer.from(JAVA_BATCHES.zstd));
  for (const version of [9, 10]) {
    await ask(`zstd (version ${version})`, ["packed", 0, 0], {}, {}, version);
  }
  const error = { maxWaitMs: 60_000 };
  const several = from([start, ["unknown", 0, 0]], error);
  await interview.ask("Fetch from several topics", FETCH, 12, several);
  await ask("in a new session", start, { sessionId: 0, sessionEpoch: 0 });
  await ask("in an unknown session", start, { sessionId: 77, sessionEpoch: 5 });

  await interview.prepare(DELETE_RECORDS, 2, deletion("read", 3));
  await ask("deleted records", start);
  await ask("at the new start", ["read", 0, 3]);
}

/** Offsets by time and by epoch. */
export async function askForOffsets(interview: Interview): Promise<void> {
  await createTopic(interview, "timed", 2);
  await append(interview, "timed", batchOf(3), batchOf(3, FIRST_MS + 10_000));
  const at = (timestamp: number, rest = {}, name = "timed"): object => ({
    topics: [{ name, partitions: [{ partitionIndex: 0, timestamp, ...rest }] }],
  });
  const ask = (title: string, request: object, version = 6) =>
    interview.ask(`ListOffsets ${title}`, LIST_OFFSETS, version, request);
  await interview.askInAll("ListOffsets at the end", LIST_OFFSETS, at(-1));
  await interview.askInAll("ListOffsets at a time", LIST_OFFSETS, at(FIRST_MS + 1_000));
  await ask("at the start", at(-2));
  await ask("before the first record", at(0));
  await ask("between two records", at(FIRST_MS + 1_500));
  await ask("between two batches", at(FIRST_MS + 5_000));
  await ask("within the second batch", at(FIRST_MS + 11_000));
  await ask("after the last record", at(FIRST_MS + 60_000));
  await ask("at a time of an empty partition", at(0, { partitionIndex: 1 }));
  await ask("at the largest time, which version 7 adds", at(-3));
  await ask("at an unknown special time", at(-99));
  for (const time of [-3, -4, -5, -6]) await ask(`at the special time ${time}`, at(time), 11);
  await ask("at the largest time of an empty partition", at(-3, { partitionIndex: 1 }), 11);

  await createTopic(interview, "unordered");
  // sarama before 1.45.1 leaves the newest time of a batch out.
  const withoutNewest = changed(batchOf(3, FIRST_MS + 10_000), (copy) => copy.fill(0xff, 35, 43));
  await append(interview, "unordered", batchOf(1), withoutNewest, batchOf(2));
  await ask("at the largest time, which is not the last", at(-3, {}, "unordered"), 11);
  await ask("in a batch without its newest time", at(FIRST_MS + 11_000, {}, "unordered"));

  const configs = [{ name: "message.timestamp.type", value: "LogAppendTime" }];
  await createTopic(interview, "stamped", 1, configs);
  await interview.keep("Produce to a topic with LogAppendTime", async (client) => {
    const { responses } = await client.ask(PRODUCE, 9, produceTo("stamped", batchOf(3)));
    const appendedAt = responses[0]?.partitionResponses[0]?.logAppendTimeMs;
    const { topics } = await client.ask(LIST_OFFSETS, 11, at(FIRST_MS + 1_000, {}, "stamped"));
    const { offset, timestamp } = topics[0]?.partitions[0] ?? {};
    return { offset, hasAppendTime: timestamp === appendedAt };
  });
  await ask("of an unknown topic", at(-1, {}, "unknown"));
  await ask("of an unknown partition", at(-1, { partitionIndex: 7 }));
  await ask("with an unknown epoch", at(-1, { currentLeaderEpoch: UNKNOWN_EPOCH }));
  await ask("of committed records", { ...at(-1), isolationLevel: 1 });

  const ended = (leaderEpoch: number, rest = {}, topic = "timed"): object => ({
    topics: [{ topic, partitions: [{ partition: 0, leaderEpoch, ...rest }] }],
  });
  const api = OFFSET_FOR_LEADER_EPOCH;
  const askForEnd = (title: string, request: object) =>
    interview.ask(`OffsetForLeaderEpoch ${title}`, api, 4, request);
  await askForEnd("of an unknown topic", ended(0, {}, "unknown"));
  await askForEnd("of an unknown partition", ended(0, { partition: 7 }));
  await askForEnd("with an unknown epoch", ended(0, { currentLeaderEpoch: UNKNOWN_EPOCH }));
  await askForEnd("after all epochs", ended(UNKNOWN_EPOCH));
}

/** DeleteRecords of one partition. */
export function deletion(name: string, offset: number, partitionIndex = 0): object {
  return { topics: [{ name, partitions: [{ partitionIndex, offset }] }], timeoutMs: 10_000 };
}
