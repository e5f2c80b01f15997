/**
 * Determines which offsets are live, that is, not removed. `proof.ts` uses the result to check that no live record was
 * dropped. Do not use `isRemovedIn` here: it selects the records to drop, so the check would share its bugs.
 */
import { DEFAULT_TOPIC_ID } from "#base";
import { DEFAULT_PARTITION, type PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import type { RemovalRules } from "../topics/removed.ts";
import { inSlices } from "../turns.ts";
import type { PartitionRange } from "./coverage.ts";

/** A range of consecutive segments or packs, with snapshots of the topic table at its start and at its end. */
export interface LogSpan extends Pick<Segment, "start" | "end"> {
  readonly before: TopicRows;
  readonly after: TopicRows;
}

export function firstLiveOffset({ topics, lowestOffset }: RemovalRules, id: PartitionId): number {
  if (id.topicId === DEFAULT_TOPIC_ID) return lowestOffset;
  // A partition that is not in the topic table was deleted, so none of its offsets are live. But if the table is
  // incomplete, the entry that created the partition may just be damaged, so treat all its offsets as live.
  return topics.partition(id)?.ownLowestOffset ?? (topics.isIncomplete ? 0 : Infinity);
}

/**
 * Returns the offsets that were appended within `span` and have not been removed. They are computed from the topic
 * tables before and after the span, without reading indexes or entries. The result can include offsets that are removed
 * during the call.
 */
export async function liveRanges(span: LogSpan, removed: RemovalRules): Promise<PartitionRange[]> {
  const { start, end, before, after } = span;
  const from = Math.max(removed.lowestOffset, start.offset);
  const ranges = from < end.offset ? [{ ...DEFAULT_PARTITION, from, to: end.offset }] : [];
  await inSlices(after.count, (fromRow, toRow) => {
    for (let row = fromRow; row < toRow; row++) {
      const { topicId, partition, nextOffset: to } = after.at(row);
      const id = { topicId, partition };
      const lowest = firstLiveOffset(removed, id);
      const first = lowest < to ? Math.max(lowest, before.find(id)?.nextOffset ?? 0) : to;
      if (first < to) ranges.push({ topicId, partition, from: first, to });
    }
  });
  return ranges;
}
