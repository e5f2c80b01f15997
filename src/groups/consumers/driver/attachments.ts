/** The outputs and dead letters that are appended in one entry with the state. */
import {
  assert,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  checkRecord,
  checkTopicName,
  DEFAULT_TOPIC,
  encodeBatch,
  isInternalName,
  partitionOfKey,
  ProglogError,
  recordBytes,
  recordSize,
  rejected,
  replaceRecords,
  unknownPartition,
  unknownTopic,
} from "#base";
import type { AppendTarget, RecordInput, TargetedBatch, TopicPartition, WorkOutput } from "#base";
import { encodeLz4 } from "#storage/compression";
import type { Changes } from "#groups/consumers/core";
import type { Topics } from "#server/service";
import * as limits from "./limits.ts";
import { checkRange, exceedsCall } from "./request.ts";

export interface Attachment extends AppendTarget {
  readonly record: RecordInput;
}

export class Attachments {
  /** Something has to wait for the change of a topic. */
  awaitsChange = false;
  readonly #changes: Changes;
  readonly #topics: Topics;
  readonly #batches = new Map<string, { to: AppendTarget; records: RecordInput[] }>();

  constructor(changes: Changes, topics: Topics) {
    this.#topics = topics;
    this.#changes = changes;
  }

  /**
   * Whether they can be in this entry. While their topic is being deleted or enlarged, they cannot: the log
   * would refuse the entry, which is that of all groups.
   */
  fit(attachments: readonly Attachment[]): boolean {
    if (attachments.some(({ topic }) => this.#topics.isChanging?.(topic) === true)) {
      this.awaitsChange = true;
      return false;
    }
    const { bytes, attachedBytes } = this.#changes;
    return bytes + attachedBytes + entryBytesOf(attachments) <= limits.attachedEntryBytesMax;
  }

  add(attachments: readonly Attachment[]): void {
    for (const attachment of attachments) {
      const { topic, partition, partitionCount, record } = attachment;
      const known = this.#batches.get(keyOf(attachment));
      this.#changes.attachedBytes += recordSize(record);
      if (known !== undefined) {
        known.records.push(record);
        if (partitionCount !== undefined) known.to = { topic, partition, partitionCount };
        continue;
      }
      this.#batches.set(keyOf(attachment), {
        to: { topic, partition, partitionCount },
        records: [record],
      });
      this.#changes.attachedBytes += limits.attachedBatchBytes;
    }
  }

  batches(nowMs: number): TargetedBatch[] {
    return Array.from(this.#batches.values(), ({ to, records }) => ({
      to,
      batch: batchOf(records, nowMs),
    }));
  }
}

/**
 * With its origin, a dead letter can exceed the limits of a record. Servers, mirrors and clients accept such
 * a record in an lz4 batch, also those of 0.3.0. That is at most a few bytes per block larger than its records.
 */
function batchOf(records: readonly RecordInput[], nowMs: number): Uint8Array {
  if (!records.some(isOversized)) return encodeBatch(records, { nowMs });
  const builder = new BatchBuilder();
  const isWhole = records.every((record) => builder.addChecked(record, nowMs));
  assert(isWhole, "attachments fit into a batch");
  const plain = builder.finish();
  return replaceRecords(plain, encodeLz4(plain.subarray(BATCH_OVERHEAD_BYTES)), BATCH_CODEC.lz4);
}

function isOversized(record: RecordInput): boolean {
  return (
    recordBytes(record) > limits.recordBytesMax ||
    (record.headers?.length ?? 0) > limits.recordHeadersMax
  );
}

/**
 * The outputs of a result with their partitions, or why they cannot be appended. This must find
 * everything for which the log would refuse them, because that fails the entry of all groups. `turn`
 * chooses the partition for records without a key.
 */
export function placeOutputs(
  topics: Topics,
  outputs: readonly WorkOutput[],
  turn: number,
): Attachment[] | ProglogError {
  try {
    if (exceedsCall(outputs)) throw tooLarge(outputs.length);
    const placed = outputs.map((output) => placeOutput(topics, output, turn));
    if (entryBytesOf(placed) > limits.resultOutputsBytesMax) throw tooLarge(outputs.length);
    return placed;
  } catch (caught) {
    if (!(caught instanceof ProglogError)) throw caught;
    const { code, message, details } = caught;
    return new ProglogError(code, `an output cannot be appended: ${message}`, { details });
  }
}

function placeOutput(topics: Topics, output: WorkOutput, turn: number): Attachment {
  const { topic, record } = output;
  if (topic === DEFAULT_TOPIC || topic === "") {
    throw rejected(`the topic "${DEFAULT_TOPIC}" cannot take outputs: use another topic`);
  }
  if (isInternalName(topic)) throw rejected(`the topic "${topic}" is internal`);
  checkTopicName(topic);
  checkRecord(record);
  const count = topics.named(topic)?.partitionCount;
  if (count === undefined) throw unknownTopic(topic);
  const key = record.key ?? undefined;
  const partition =
    output.partition ?? (key === undefined ? turn % count : partitionOfKey(key, count));
  checkRange("its partition", partition, 0, Number.MAX_SAFE_INTEGER);
  if (partition >= count) throw unknownPartition({ topic, partition }, count);
  // The log checks the number again, so that no mistake puts a key into the wrong partition.
  const isByKey = output.partition === undefined && key !== undefined;
  return isByKey
    ? { topic, partition, partitionCount: count, record }
    : { topic, partition, record };
}

function entryBytesOf(attachments: readonly Attachment[]): number {
  let bytes = new Set(attachments.map(keyOf)).size * limits.attachedBatchBytes;
  for (const { record } of attachments) bytes += recordSize(record);
  return bytes;
}

function keyOf({ topic, partition }: TopicPartition): string {
  return `${partition} ${topic}`;
}

function tooLarge(count: number): ProglogError {
  return new ProglogError(
    "BATCH_TOO_LARGE",
    `the ${count} outputs of one record do not fit into an entry: at most ${limits.workOutputsMax} with ${limits.workOutputsBytesMax} bytes are allowed, and fewer with many headers or partitions`,
  );
}
