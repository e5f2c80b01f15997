import {
  batchEndOffset,
  isCompressed,
  limits,
  ProglogError,
  readBatchHeader,
  RecordCursor,
} from "../../base/index.ts";
import type { CommitLog } from "../../server/index.ts";
import type { RequestOf, ResponseOf } from "../api.ts";
import { epochError } from "../call.ts";
import type { KafkaCall } from "../call.ts";
import { dataErrorOf, KAFKA_ERROR } from "../errors.ts";
import type { LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH } from "../messages/index.ts";
import { answerPartitions } from "./elements.ts";

const END = -1;
const START = -2;
const NO_EPOCH = -1;

interface Found {
  readonly offset: number;
  /** −1 if the offset was not looked up by time. */
  readonly timestamp: number;
}

const NOTHING: Found = { offset: -1, timestamp: -1 };

/** The start, the end, or the first offset at or after a time, for each partition. */
export async function listOffsets(
  { topics }: RequestOf<typeof LIST_OFFSETS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof LIST_OFFSETS>> {
  const access = call.access();
  const { term } = call.log.servers();
  const answers = await answerPartitions(topics, async (asked, { name }) => {
    const { partitionIndex, currentLeaderEpoch, timestamp } = asked;
    const log = call.partition(name, partitionIndex, access);
    const stale = epochError(currentLeaderEpoch, term);
    const refusal = typeof log === "number" ? log : stale;
    if (typeof log === "number" || refusal !== KAFKA_ERROR.none) {
      return { partitionIndex, errorCode: refusal };
    }
    // Later versions have further special times.
    if (timestamp < START) {
      return { partitionIndex, errorCode: KAFKA_ERROR.unsupportedVersion };
    }
    try {
      const found = await find(log, timestamp, call);
      const leaderEpoch = found.offset === NOTHING.offset ? NO_EPOCH : term;
      return { partitionIndex, errorCode: KAFKA_ERROR.none, ...found, leaderEpoch };
    } catch (error) {
      return { partitionIndex, errorCode: dataErrorOf(ProglogError.from(error)) };
    }
  });
  return { topics: answers };
}

async function find(log: CommitLog, timestamp: number, call: KafkaCall): Promise<Found> {
  if (timestamp === END) return { offset: log.highWatermark, timestamp: -1 };
  if (timestamp === START) return { offset: log.lowestOffset, timestamp: -1 };
  return call.room.reading(limits.kafkaSearchStepBytes, () => atTime(log, timestamp, call.ending));
}

/**
 * The log knows when records were appended, and clients ask for the time in the record, which is
 * earlier, unless the producer's clock is ahead. So the search begins a little before the first record that was appended at or after the time, and goes on
 * by the newest time in the header of each batch. After `limits.kafkaSearchBytesMax` without a result,
 * it answers the offset that it has reached: consumers may read too much. They miss only records whose
 * time is more than `limits.kafkaClockAheadMs` after their append.
 */
async function atTime(log: CommitLog, timestamp: number, signal: AbortSignal): Promise<Found> {
  let next = await log.offsetAtTime(timestamp - limits.kafkaClockAheadMs, signal);
  let searched = 0;
  while (next !== undefined && next < log.highWatermark) {
    if (searched > limits.kafkaSearchBytesMax) return { offset: next, timestamp };
    const batches = await log.read(next, limits.kafkaSearchStepBytes, signal);
    for (const batch of batches) {
      if (readBatchHeader(batch).maxTimestamp >= timestamp) return firstIn(batch, timestamp, next);
      searched += batch.length;
      next = batchEndOffset(batch);
    }
  }
  return NOTHING;
}

/** The first record of a batch at or after a time. A compressed batch is not decompressed for this. */
function firstIn(batch: Uint8Array, timestamp: number, from: number): Found {
  if (!isCompressed(batch)) {
    const cursor = new RecordCursor();
    cursor.open(batch);
    while (cursor.next()) {
      const { offset, timestampMs } = cursor;
      if (offset >= from && timestampMs >= timestamp) return { offset, timestamp: timestampMs };
    }
  }
  const { baseOffset } = readBatchHeader(batch);
  return { offset: Math.max(from, baseOffset), timestamp };
}

/**
 * Where the records of an earlier leader end. No committed record is ever replaced, so this is the end
 * of the partition for all of them.
 */
export async function offsetForLeaderEpoch(
  { topics }: RequestOf<typeof OFFSET_FOR_LEADER_EPOCH>,
  call: KafkaCall,
): Promise<ResponseOf<typeof OFFSET_FOR_LEADER_EPOCH>> {
  const access = call.access();
  const { term } = call.log.servers();
  const answers = await answerPartitions(topics, (asked, { topic }) => {
    const { partition, currentLeaderEpoch, leaderEpoch } = asked;
    const log = call.partition(topic, partition, access);
    if (typeof log === "number") return { partition, errorCode: log };
    const errorCode = epochError(currentLeaderEpoch, term);
    if (errorCode !== KAFKA_ERROR.none) return { partition, errorCode };
    const endOffset = log.highWatermark;
    return { partition, errorCode, leaderEpoch: Math.min(leaderEpoch, term), endOffset };
  });
  return { topics: answers };
}
