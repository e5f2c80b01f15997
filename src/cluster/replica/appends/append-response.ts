/** Builds the response to an accepted append, and chooses the timestamps that are stored and reported. */
import { hasAppendTimes, isGapBatch, stampAppendTime, topicEpochOf } from "#base";
import type { AppendResponse, BatchPlace, RecordInput } from "#base";
import type { TargetPartition } from "../target-partition.ts";
import type { DecisionRound } from "./append-rules.ts";

export function responseOf(
  { baseOffset, recordCount, term }: Pick<AppendResponse, "baseOffset" | "recordCount" | "term">,
  timestampMs: number,
  duplicate: boolean,
  { topicId }: TargetPartition,
  receipt?: string,
): AppendResponse {
  const topicEpoch = topicEpochOf(topicId);
  return topicEpoch === undefined
    ? { baseOffset, recordCount, term, timestampMs, duplicate, receipt }
    : { baseOffset, recordCount, term, timestampMs, duplicate, topicEpoch, receipt };
}

export function placeOf(
  baseOffset: number,
  receipt: string,
  { topic }: TargetPartition,
  round: DecisionRound,
): BatchPlace {
  const appendTimeMs = hasAppendTimes(topic.settings) ? round.appendedAt : undefined;
  return { baseOffset, receipt, appendTimeMs };
}

/** Writes the append time into the batch if its topic is configured for that. Returns the same batch. */
export function timed(
  batch: Uint8Array,
  { topic }: TargetPartition,
  round: DecisionRound,
): Uint8Array {
  if (hasAppendTimes(topic.settings) && !isGapBatch(batch)) {
    stampAppendTime(batch, round.appendedAt);
  }
  return batch;
}

/**
 * The timestamp to report in an append response. For a single record, this is the timestamp that the log stores. For a
 * batch, `record` is undefined and the result is the append time, whatever timestamps its records have.
 */
export function timeOf(
  record: RecordInput | undefined,
  appendedAt: number,
  { topic }: TargetPartition,
): number {
  // Check the settings last, because this runs for every record and most records have no timestamp.
  if (!record?.timestampMs || hasAppendTimes(topic.settings)) return appendedAt;
  return record.timestampMs;
}
