/** Reads the first partition of a topic in each way that a client can, to compare the results. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { get } from "node:http";
import type { IncomingMessage } from "node:http";
import { createInterface } from "node:readline";
import { crc32 } from "node:zlib";
import { batchEndOffset, decodeBatch, isMarkerBatch, splitBatches } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";

export interface ReadServer {
  readonly rpcAddress: string;
  readonly kafkaAddress: string | undefined;
}

type Content = Uint8Array | string | null | undefined;

interface SeenRecord {
  readonly offset: number;
  readonly key?: Content;
  readonly value?: Content;
}

type Reader = (
  server: ReadServer,
  topic: string,
  see: (record: SeenRecord) => void,
) => Promise<void>;

/** One Fetch of committed records, with an offset for each topic. */
export async function fetchOnce(
  kafka: KafkaClient,
  offsets: Readonly<Record<string, number>>,
  maxWaitMs: number,
): Promise<{ errorCode: number; end: number; batches: Uint8Array[] }[]> {
  const topics = Object.entries(offsets).map(([topic, fetchOffset]) => ({
    topic,
    partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 2 ** 20 }],
  }));
  const request = { maxWaitMs, minBytes: 1, maxBytes: 2 ** 24, isolationLevel: 1, topics };
  const { responses } = await kafka.ask(FETCH, 6, request);
  return responses
    .flatMap(({ partitions }) => partitions)
    .map(({ errorCode, highWatermark: end, records }) => ({
      errorCode,
      end,
      batches: records?.length ? splitBatches(records) : [],
    }));
}

export type ReaderName = "grpc" | "http" | "kafka" | "search" | "consumer";

export const READERS: Readonly<Record<ReaderName, Reader>> = {
  async grpc({ rpcAddress }, topic, see) {
    await using client = connect(`ipv4:${rpcAddress}`, {
      retry: { attemptsMax: 100, delayMsMin: 50, delayMsMax: 500 },
    });
    for await (const record of client.topic(topic).records()) see(record);
  },
  async http({ rpcAddress }, topic, see) {
    const request = get(`http://${rpcAddress}/v1/records?topic=${topic}`);
    const [input] = (await once(request, "response")) as [IncomingMessage];
    for await (const line of createInterface({ input })) {
      assert.ok(line.startsWith('{"offset"'), line);
      see(JSON.parse(line) as SeenRecord);
    }
  },
  async kafka({ kafkaAddress = "" }, topic, see) {
    using kafka = await KafkaClient.open(kafkaAddress);
    for (let next = 0, end = 1; next < end;) {
      const [answer] = await fetchOnce(kafka, { [topic]: next }, 500);
      assert.equal(answer?.errorCode, 0);
      ({ end } = answer);
      for (const batch of answer.batches) {
        const records = isMarkerBatch(batch) ? [] : decodeBatch(batch);
        for (const record of records) if (record.offset >= next) see(record);
        next = batchEndOffset(batch);
      }
    }
  },
  async search({ rpcAddress }, topic, see) {
    await using client = connect(`ipv4:${rpcAddress}`);
    for await (const { records } of client.topic(topic).search({})) records.forEach(see);
  },
  async consumer({ rpcAddress }, topic, see) {
    await using client = connect(rpcAddress);
    const consumer = client
      .topic(topic)
      .consumer(randomUUID(), { follow: false, order: "partition" });
    await consumer.runBatch((records) => records.forEach(see), { size: 500 });
  },
};

/** The number of records and a checksum of them in their order, without erased ones, which consumers skip. */
export async function digestBy(
  reader: ReaderName,
  server: ReadServer,
  topic: string,
): Promise<{ count: number; crc: number }> {
  const digest = { count: 0, crc: 0 };
  await READERS[reader](server, topic, ({ offset, key, value }) => {
    if (!value?.length) return;
    digest.count += 1;
    digest.crc = crc32(value, crc32(key?.length ? key : "-", crc32(String(offset), digest.crc)));
  });
  return digest;
}
