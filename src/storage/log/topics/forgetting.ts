/**
 * *Forgetting* an erasure means deleting its offset range from the topic table once its records have been removed from
 * the log. The range then no longer counts towards `erasedRangesMax`.
 *
 * The erased data can still be on the disk of a server that was offline, or that received a segment from such a server.
 * So each partition keeps one *span*: a single offset range that covers all its forgotten ranges. The span does not say
 * which records were erased. But all batches in it are removed, so a server can drop them entirely, both from its
 * segments (`ErasedSegments`) and from the entries that it archives (`CommittedEntries`). Spans are part of the
 * replicated state, so they need no separate file, and no server has to wait for another.
 *
 * Existing packs cannot be cleaned this way, because a point-in-time restore needs the records in a span that were not
 * erased. So the leader forgets an erasure only after the archive has applied it (`cluster/replica/forgetter.ts`).
 */
import { batchBaseOffset, DEFAULT_TOPIC_ID, ProglogError, withFetches } from "#base";
import type { IsRemoved } from "../format/emptied-entries.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { DELETED_TOPICS } from "./erasures.ts";
import type { ErasedRecords, KnownErasure } from "./erasures.ts";
import type { RemovalTable } from "./removed.ts";
import type { TopicTable } from "./topic-table.ts";

/**
 * Returns the erasure ranges whose records are no longer in any live batch, in table order. `table` must be the
 * committed topic table.
 *
 * Comparing with the lowest offset is not enough: if that offset is inside a batch, the whole batch stays on disk. So
 * this function reads the first live batch of each affected partition to find where it begins.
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
    // The compacted copy can contain erased records only if its compaction began before the erasure. The copy's
    // `topicId` is the index of the entry that began the compaction.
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
 * Returns a stricter version of `isRemoved` for the batches of the entry at `index`. It matches a removed batch only if
 * the batch may still contain erased data whose exact offsets are no longer stored (a forgotten erasure, see above).
 *
 * Other removed batches may have to be kept until they are archived, but matching batches can be dropped immediately.
 * An erasure is forgotten only after the archive has applied it, so all entries before the erasure are already
 * archived.
 */
export function onlyForgotten(isRemoved: IsRemoved, table: RemovalTable, index: number): IsRemoved {
  const { forgotten } = table.erasures;
  return (part, endOffset, baseOffset = 0) => {
    const id = part.origin ?? part;
    const isDeleted = id.topicId !== DEFAULT_TOPIC_ID && table.withId(id.topicId) === undefined;
    // An uncompacted batch matches only if its offsets overlap the span of forgotten erasures. Batches at higher
    // offsets contain no erased data and may not be archived yet, so they must be kept. The index comparison alone
    // could match them, because the span's index can be later than the erasure's own (see `Erasures.forget`).
    const from = part.origin === undefined && !isDeleted ? baseOffset : 0;
    const mayHaveContent =
      index < forgotten.lastIndexIn(id, { from, to: endOffset }) ||
      (isDeleted && index < forgotten.lastIndexIn(DELETED_TOPICS));
    return mayHaveContent && isRemoved(part, endOffset);
  };
}
