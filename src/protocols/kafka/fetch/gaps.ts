/**
 * The log returns a placeholder, a *gap batch*, for offsets whose records were erased, compacted or aborted. Gap
 * batches are never sent to Kafka clients. But if a read ends with one, the response needs a substitute that advances
 * the client's position, or the client would keep fetching the same offset. No substitute works for all client
 * libraries, so there are three (`GapCover`).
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

/** The producer identity for the commit markers built here. Real producer ids start at 1, so it matches no producer. */
const NO_PRODUCER = { id: 0, epoch: 0 };
const CRC_AT = BATCH_CRC_START - 4;
const LAST_OFFSET_DELTA_AT = 23;
const OFFSET_DELTA_MAX = 2 ** 31 - 1;
/**
 * The byte position of the record's offset delta in a transaction marker batch. Three one-byte fields precede it in the
 * record: length, attributes and timestamp delta.
 */
const MARKER_OFFSET_DELTA_AT = BATCH_OVERHEAD_BYTES + 3;
const ZIGZAG_MINUS_ONE = 1;

/**
 * The kind of substitute batch that advances a client past a gap:
 *
 * - `marker`: a transaction commit marker at the end of the gap (`markerFor`).
 * - `hidden marker`: a variant for clients that would deliver that marker as a message (`hiddenMarkerFor`).
 * - `previous batch`: the last real batch before the gap, extended to span the gap (`extendedOver`).
 */
export type GapCover = "marker" | "hidden marker" | "previous batch";

export function gapCoverFor(client: KafkaClientTraits, isolation: Isolation): GapCover {
  if (WORKAROUNDS.coverGapWithHiddenMarker(client)) return "hidden marker";
  return WORKAROUNDS.coverGapWithPreviousBatch(client, isolation) ? "previous batch" : "marker";
}

/**
 * Tries to avoid a result that ends with a gap batch. If `first` contains records, trims its trailing gap batches. If
 * it contains only gap batches, reads further. The result can still end with a gap batch if it reaches the offset
 * `end`, or after `kafkaGapReadsMax` reads.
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

/**
 * Builds a transaction commit marker at the gap's last offset, which moves the client's position past the gap. An empty
 * batch would not work, because kafkajs does not advance past empty batches.
 */
export function markerFor(gap: Uint8Array): Uint8Array {
  return markerAt(batchEndOffset(gap) - 1, gap);
}

/**
 * Builds a control batch whose header spans from `fetchOffset` to the end of the gap. Its only record, a commit marker,
 * has the offset `fetchOffset - 1`. Clients discard records before their fetch offset, so the client advances past the
 * gap without delivering the marker to the application.
 */
export function hiddenMarkerFor(gap: Uint8Array, fetchOffset: number): Uint8Array {
  const marker = markerAt(fetchOffset, gap);
  marker[MARKER_OFFSET_DELTA_AT] = ZIGZAG_MINUS_ONE;
  return extendedOver(gap, marker);
}

/**
 * Whether `batch` can be extended over a gap that starts at `offset`. It cannot if it already reaches beyond `offset`,
 * because compaction has merged later records into it, or if the distance overflows its 32-bit `lastOffsetDelta`.
 */
export function canExtendPast(offset: number, batch: Uint8Array): boolean {
  return batchEndOffset(batch) <= offset && offset - batchBaseOffset(batch) <= OFFSET_DELTA_MAX;
}

/**
 * Returns a copy of `batch` whose `lastOffsetDelta` reaches the end of the gap. To the client, it looks like a Kafka
 * batch whose last records were removed by compaction, so the next fetch starts after the gap.
 */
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
