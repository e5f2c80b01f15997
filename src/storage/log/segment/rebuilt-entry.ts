import { batchProducerId, ENTRY_TYPE, isMarkerBatch, markerResult } from "#base";
import type { Entry } from "#base";
import { encodeParts, offsetsOf, type TopicPart } from "../format/topic-entry.ts";
import { encodeTransaction } from "../format/transaction-entry.ts";
import type { AbortedRanges } from "./aborted-ranges.ts";

/**
 * Builds a substitute for a lost entry from those of its batches that have survived elsewhere. A transaction entry gets
 * only the fields needed to filter out aborted records. That is enough for a sparse segment, which is never replayed.
 */
export function rebuiltContent(
  parts: readonly TopicPart[],
  ranges: AbortedRanges,
): Pick<Entry, "type" | "payload"> {
  const markers = parts.filter(isAbortMarker);
  if (markers[0] === undefined) {
    return { type: ENTRY_TYPE.topicRecords, payload: encodeParts(parts) };
  }
  const producer = { id: batchProducerId(markers[0].batch), epoch: 0 };
  const aborted = markers.flatMap((marker) => {
    const { from: end } = offsetsOf(marker.batch);
    return ranges
      .within(marker, { from: end - 1, to: end })
      .filter(({ to }) => to === end)
      .map(({ topicId, partition, from }) => ({ topicId, partition, firstOffset: from }));
  });
  const change = { kind: "end", result: "abort", producer, next: producer, aborted } as const;
  return { type: ENTRY_TYPE.transaction, payload: encodeTransaction(change, parts) };
}

export function isAbortMarker({ batch }: TopicPart): boolean {
  return isMarkerBatch(batch) && markerResult(batch) === "abort";
}
