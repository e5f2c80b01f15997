/**
 * Gap batches cover offsets without a visible record: erased, compacted or aborted ones. Kafka's clients never get
 * them. But if a read ends with a gap, some batch must move the client past it, and no single form suits all clients.
 */
import {
  BATCH_CRC_START,
  BATCH_OVERHEAD_BYTES,
  batchBaseOffset,
  batchEndOffset,
  crc32c,
  isGapBatch,
  markerBatch,
  readBatchHeader,
} from "#base";
import type { Isolation } from "#base";
import { WORKAROUNDS } from "#server/service";
import type { KafkaClientTraits } from "#server/service";
import * as limits from "../limits.ts";

/** Producer ids begin at 1, so no real producer has this id. */
const NO_PRODUCER = { id: 0, epoch: 0 };
const CRC_AT = BATCH_CRC_START - 4;
const LAST_OFFSET_DELTA_AT = 23;
const OFFSET_DELTA_MAX = 2 ** 31 - 1;
/**
 * In a marker's record, the offset delta follows the length, the attributes and the timestamp delta, of one byte each.
 */
const MARKER_OFFSET_DELTA_AT = BATCH_OVERHEAD_BYTES + 3;
const ZIGZAG_MINUS_ONE = 1;

/** The batch that moves a client past a gap. */
export type GapCover = "marker" | "hidden marker" | "previous batch";

export function gapCoverFor(client: KafkaClientTraits, isolation: Isolation): GapCover {
  if (WORKAROUNDS.coverGapWithHiddenMarker(client)) return "hidden marker";
  return WORKAROUNDS.coverGapWithPreviousBatch(client, isolation) ? "previous batch" : "marker";
}

/**
 * Reads past gap batches until it finds records. The result ends with a record batch, unless the search reaches `end`
 * or `kafkaGapReadsMax`.
 */
export async function pastGaps(
  first: readonly Uint8Array[],
  end: number,
  readAt: (offset: number) => Promise<readonly Uint8Array[]>,
): Promise<readonly Uint8Array[]> {
  let batches = first;
  for (let reads = 0; reads < limits.kafkaGapReadsMax; reads++) {
    const last = batches.at(-1);
    if (last === undefined || batchEndOffset(last) >= end) break;
    const count = batches.findLastIndex((batch) => !isGapBatch(batch)) + 1;
    if (count > 0) return batches.slice(0, count);
    batches = await readAt(batchEndOffset(last));
  }
  return batches;
}

/** A commit marker at the gap's last offset. Unlike an empty batch, it also advances kafkajs. */
export function markerFor(gap: Uint8Array): Uint8Array {
  return markerAt(batchEndOffset(gap) - 1, gap);
}

/** A batch from `fetchOffset` to the end of the gap. Its marker lies before `fetchOffset`, so the client drops it. */
export function hiddenMarkerFor(gap: Uint8Array, fetchOffset: number): Uint8Array {
  const marker = markerAt(fetchOffset, gap);
  marker[MARKER_OFFSET_DELTA_AT] = ZIGZAG_MINUS_ONE;
  return extendedOver(gap, marker);
}

/** False if compaction has meanwhile packed later records into the batch, or if its header cannot span the distance. */
export function canExtendPast(offset: number, batch: Uint8Array): boolean {
  return batchEndOffset(batch) <= offset && offset - batchBaseOffset(batch) <= OFFSET_DELTA_MAX;
}

/** A copy of `batch` that ends with the gap, like a batch whose last records Kafka has compacted. */
export function extendedOver(gap: Uint8Array, batch: Uint8Array): Uint8Array {
  const copy = new Uint8Array(batch);
  const view = new DataView(copy.buffer);
  const lastOffsetDelta = batchEndOffset(gap) - 1 - batchBaseOffset(batch);
  view.setInt32(LAST_OFFSET_DELTA_AT, Math.min(lastOffsetDelta, OFFSET_DELTA_MAX));
  view.setUint32(CRC_AT, crc32c(copy, BATCH_CRC_START));
  return copy;
}

function markerAt(offset: number, gap: Uint8Array): Uint8Array {
  const { leaderEpoch } = readBatchHeader(gap);
  return markerBatch({
    result: "commit",
    producer: NO_PRODUCER,
    offset,
    leaderEpoch,
    timestampMs: 0,
  });
}
