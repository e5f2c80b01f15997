/**
 * Determines which offsets are live. Proofs rely on this file, so it must not use `isRemovedIn`, which chooses what to
 * drop.
 */
import { DEFAULT_TOPIC_ID } from "#base";
import { DEFAULT_PARTITION, type PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import type { RemovalRules } from "../topics/removed.ts";
import { inSlices } from "../turns.ts";
import type { PartitionRange } from "./coverage.ts";

/** Consecutive segments or packs, with the topics before the first one and after the last one. */
export interface LogSpan extends Pick<Segment, "start" | "end"> {
  readonly before: TopicRows;
  readonly after: TopicRows;
}

export function firstLiveOffset({ topics, lowestOffset }: RemovalRules, id: PartitionId): number {
  if (id.topicId === DEFAULT_TOPIC_ID) return lowestOffset;
  // A topic or a copy that the table lacks is deleted, unless the entry that created it is damaged.
  return topics.partition(id)?.ownLowestOffset ?? (topics.isIncomplete ? 0 : Infinity);
}

/**
 * The offsets that were appended in a span, and are not removed. This uses only the two states, and neither an index
 * nor an entry. The result can include offsets that are removed during the call.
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
