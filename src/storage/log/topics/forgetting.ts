/**
 * *Forgetting* takes erased ranges out of the table once their records have left the log, so that they no longer
 * count towards `erasedRangesMax`.
 *
 * A disk can still have their content: its server was offline, or received a segment from a server that was. So each
 * partition keeps one *span*, which includes all its forgotten ranges. Which records in a span were erased is no longer
 * recorded. But all of them are removed, so a server drops their batches whole: from its segments (`ErasedSegments`),
 * and from what it copies into packs (`CommittedEntries`). The span is a part of the state, so this needs no file of
 * its own, and no server waits for another one.
 *
 * Packs cannot drop a span, because a restore to an earlier time needs its other records. So a leader forgets only
 * erasures that its archive has applied (`cluster/replica/forgetter.ts`).
 */
import { batchBaseOffset, DEFAULT_TOPIC_ID, ProglogError, withFetches } from "#base";
import type { IsRemoved } from "../format/emptied-entries.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { DELETED_TOPICS } from "./erasures.ts";
import type { ErasedRecords, KnownErasure } from "./erasures.ts";
import type { RemovalTable } from "./removed.ts";
import type { TopicTable } from "./topic-table.ts";

/**
 * The ranges of a committed table whose records are in no stored batch, in their order. A removal can end inside a
 * batch, which then stays on the disks. So this reads the first batch of each partition with removed ranges.
 */
export async function goneErasures(
  table: TopicTable,
  recordsOf: (id: PartitionId) => ErasedRecords & { readonly highWatermark: number },
): Promise<KnownErasure[]> {
  const gone: KnownErasure[] = [];
  for (const ranges of table.erasures.byPartition()) {
    // A topic that is missing from an incomplete table may still exist.
    if (table.isIncomplete) return [];
    const first = ranges[0] as KnownErasure;
    const partition = table.partition(first);
    if (partition === undefined && first.topicId !== DEFAULT_TOPIC_ID) {
      for (const range of ranges) gone.push(range);
      continue;
    }
    const records = recordsOf(partition ?? first);
    const { lowestOffset, highWatermark } = records;
    const { ownLowestOffset = lowestOffset, copy } = partition ?? {};
    if (first.to > ownLowestOffset) continue;
    const startOf = async (offset: number): Promise<number> =>
      offset >= highWatermark ? offset : batchStart(records, offset);
    const ownStart = await startOf(ownLowestOffset);
    const copyStart = copy === undefined ? ownStart : await startOf(lowestOffset);
    // A compaction round that begins after an erasure does not copy the erased records.
    const isInCopy = ({ to, index }: KnownErasure): boolean =>
      to > copyStart && index > (copy?.topicId ?? 0);
    for (const range of ranges) if (range.to <= ownStart && !isInCopy(range)) gone.push(range);
  }
  return gone;
}

/** The base offset of the batch that contains `offset`; 0 if it cannot be read now. */
async function batchStart(records: ErasedRecords, offset: number): Promise<number> {
  const options = { maxBytes: 1, limitOffset: offset + 1, isolation: "uncommitted" } as const;
  try {
    const [batch] = await withFetches(() => records.readBatches(offset, options));
    return batch === undefined ? 0 : batchBaseOffset(batch);
  } catch (error) {
    if (error instanceof ProglogError) return 0;
    throw error;
  }
}

/**
 * Narrows `isRemoved` to the batches of the entry `index` that may have the content of forgotten ranges. Such an
 * entry precedes a finished erasure. So the archive has it, and a hold does not need it.
 */
export function onlyForgotten(isRemoved: IsRemoved, table: RemovalTable, index: number): IsRemoved {
  const { forgotten } = table.erasures;
  return (part, endOffset) => {
    const id = part.origin ?? part;
    const isDeleted = id.topicId !== DEFAULT_TOPIC_ID && table.withId(id.topicId) === undefined;
    const mayHaveContent =
      index < forgotten.lastIndexIn(id, { from: 0, to: endOffset }) ||
      (isDeleted && index < forgotten.lastIndexIn(DELETED_TOPICS));
    return mayHaveContent && isRemoved(part, endOffset);
  };
}
