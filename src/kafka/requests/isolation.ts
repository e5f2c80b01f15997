/** What Kafka's consumers see of transactions. */
import { batchEndOffset, isGapBatch, markerBatch, readBatchHeader } from "../../base/index.ts";
import type { Isolation } from "../../base/index.ts";

const READ_COMMITTED = 1;
/** The ids of producers begin at 1. */
const NO_PRODUCER = { id: 0, epoch: 0 };

export function isolationOf(isolationLevel: number): Isolation {
  return isolationLevel === READ_COMMITTED ? "committed" : "uncommitted";
}

/**
 * Leaves out the gap batches; returns the same array if there are none. If the last one is a gap, a commit
 * marker at its last offset takes its place, so that the client continues after it. kafkajs would fetch an
 * empty batch again without end.
 */
export function withoutGaps(batches: readonly Uint8Array[]): readonly Uint8Array[] {
  if (!batches.some(isGapBatch)) return batches;
  const kept = batches.filter((batch) => !isGapBatch(batch));
  const last = batches.at(-1) as Uint8Array;
  if (!isGapBatch(last)) return kept;
  const { leaderEpoch } = readBatchHeader(last);
  const offset = batchEndOffset(last) - 1;
  const marker = markerBatch({
    result: "commit",
    producer: NO_PRODUCER,
    offset,
    leaderEpoch,
    timestampMs: 0,
  });
  return [...kept, marker];
}
