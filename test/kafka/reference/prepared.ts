/** What questions need before they are asked. */
import { BATCH_ATTRIBUTES, crc32c, encodeBatch } from "../../../src/base/index.ts";
import type { ProducerStamp } from "../../../src/base/index.ts";
import {
  CREATE_TOPICS,
  LIST_OFFSETS,
  METADATA,
  PRODUCE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { NO_TOPIC_ID } from "../../../src/server/service/index.ts";
import type { Interview } from "./interview.ts";

/** The time of the first record: any in the past, which is the same in each run. */
export const FIRST_MS: number = Date.UTC(2026, 0, 1);

const END = -1;
/** The position of the checksum, and of the first byte that it covers, the attributes. */
const CRC_AT = 17;
const CRC_START = 21;

/** A topic whose partitions have a leader. */
export async function createTopic(
  interview: Interview,
  name: string,
  numPartitions = 1,
  configs: readonly { readonly name: string; readonly value: string }[] = [],
): Promise<void> {
  const topic = { name, numPartitions, replicationFactor: 1, assignments: [], configs };
  const request = { topics: [topic], timeoutMs: 10_000, validateOnly: false };
  const created = await interview.prepare(CREATE_TOPICS, 5, request);
  const [{ errorCode, errorMessage } = { errorCode: -1, errorMessage: "" }] = created.topics;
  if (errorCode !== 0) throw new Error(`the topic ${name} is not created: ${errorMessage ?? ""}`);
  const partitions = Array.from({ length: numPartitions }, (_, partitionIndex) => ({
    partitionIndex,
    timestamp: END,
  }));
  const ends = { topics: [{ name, partitions }] };
  await interview.until(LIST_OFFSETS, 6, ends, ({ topics: [answered] }) => {
    return answered?.partitions.every((each) => each.errorCode === 0) === true;
  });
}

/** A batch with records that are a second apart. */
export function batchOf(count: number, startMs: number = FIRST_MS, stamp?: ProducerStamp): Buffer {
  const records = Array.from({ length: count }, (_, at) => ({
    value: Buffer.from(`${at}`),
    timestampMs: startMs + 1_000 * at,
  }));
  return Buffer.from(encodeBatch(records, { nowMs: startMs, stamp }));
}

/** A copy with other attributes and a right checksum. */
export function withAttributes(batch: Buffer, attributes: number): Buffer {
  return changed(batch, (copy) => copy.writeInt16BE(attributes, CRC_START));
}

/** A copy with a change and a right checksum. */
export function changed(batch: Buffer, change: (copy: Buffer) => void): Buffer {
  const copy = Buffer.from(batch);
  change(copy);
  copy.writeUInt32BE(crc32c(copy, CRC_START), CRC_AT);
  return copy;
}

export const { transactional: TRANSACTIONAL, control: CONTROL } = BATCH_ATTRIBUTES;

/** The id by which later versions of requests name a topic. */
export async function topicIdOf(interview: Interview, name: string): Promise<string> {
  const request = { topics: [{ name }], allowAutoTopicCreation: false };
  const { topics } = await interview.prepare(METADATA, 12, request);
  return topics[0]?.topicId ?? NO_TOPIC_ID;
}

/** An id that no topic has. */
export const UNKNOWN_TOPIC_ID = "12345678-1234-1234-1234-123456789012";

export function produceTo(name: string, records: Uint8Array | null, rest: object = {}): object {
  const topicData = [{ name, partitionData: [{ index: 0, records }] }];
  return { acks: -1, timeoutMs: 10_000, topicData, ...rest };
}

/** Appends batches. Rejects if one is refused. */
export async function append(
  interview: Interview,
  topic: string,
  ...batches: readonly Uint8Array[]
): Promise<void> {
  for (const batch of batches) {
    const { responses } = await interview.prepare(PRODUCE, 9, produceTo(topic, batch));
    const errorCode = responses[0]?.partitionResponses[0]?.errorCode;
    if (errorCode !== 0) throw new Error(`a batch is refused with error ${errorCode ?? "?"}`);
  }
}
