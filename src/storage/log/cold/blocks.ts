/**
 * Finds the entries that a read of a cold segment needs, from its indexes alone. The archive is addressed by entry
 * index, never by file position, so its packs may have different boundaries than the segments and may be rewritten.
 */
import { DEFAULT_TOPIC_ID, firstIndexWhere } from "#base";
import type { Entry } from "#base";
import type { IoFlow } from "#threads";
import * as baseLimits from "../../../base/limits.ts";
import { skipBetween } from "../format/skip-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { metadataFlow } from "../segment/flows.ts";
import type { Indexes, IndexRow } from "../segment/indexes.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { Segment } from "../segment/segment.ts";

/** The maximum number of blocks that one call of `blocksOf` returns. */
const BLOCKS_MAX = 256;

/** Access to the indexes of a local segment or of an archive pack. Both have the same kinds of indexes. */
export interface Indexed extends Pick<
  Segment,
  "start" | "end" | "sizeBytes" | "reading" | "partRows" | "abortedRanges"
> {
  indexes(flow?: IoFlow): Promise<Pick<Indexes, "offsets">>;
}

/** A range of entries [`from`, `to`) that corresponds to one row of a segment's sparse index. */
export interface Block {
  readonly from: number;
  readonly to: number;
  /**
   * The exclusive end index of the entries that are worth downloading. It is `to - 1` if the block's last entry is
   * large and probably belongs to another partition, and otherwise `to`.
   */
  readonly likelyTo: number;
  /** The byte range that the entries in [`from`, `likelyTo`) occupied in the `.log` file before it was evicted. */
  readonly position: number;
  readonly bytes: number;
  /**
   * The position at which reading continues after this block, or `Infinity` if unknown. It is a record offset when
   * reading a partition, and an entry index when reading entries.
   */
  readonly end: number;
  /** Whether the block consists of one skip entry. `skipAt` can rebuild that entry without reading the archive. */
  readonly isSkip?: boolean;
  /**
   * Whether the block's segment contains any skip entry. Like `part`, this field duplicates data from the index files,
   * so that a cached block can be used without loading those files.
   */
  readonly hasSkips?: boolean;
  /**
   * The block's row in the partition index (`.parts`); set only for topics other than `default`. `windowEnd` is the
   * entry index at which the block's read window ends (see `limits.windowBytes`).
   */
  readonly part?: (PartRow & { readonly windowEnd: number }) | undefined;
}

/**
 * Returns the blocks that contain a partition's records, starting at the offset `next`. If `id` is undefined, `next` is
 * an entry index, and the blocks cover the entries of all partitions.
 *
 * `recordBytes` is the partition's typical record size. If a block's last entry is much larger than that size suggests,
 * it probably belongs to another partition and need not be downloaded (see `Block.likelyTo`). If `recordBytes` is 0,
 * any large last entry is assumed to belong to another partition.
 */
export async function blocksOf(
  segment: Indexed,
  id: PartitionId | undefined,
  next: number,
  recordBytes: number,
): Promise<Block[]> {
  const { start, end, sizeBytes } = segment;
  const isTopic = id !== undefined && id.topicId !== DEFAULT_TOPIC_ID;
  const parts = isTopic && next < Infinity ? await segment.partRows(id, next, BLOCKS_MAX + 1) : [];
  const isPast = id === undefined ? next >= end.index : Math.max(next, start.offset) >= end.offset;
  if (isTopic ? parts.length === 0 : isPast) return [];
  const { offsets } = await segment.indexes(id && metadataFlow(id));
  const { hasSkips } = offsets;
  const last = { index: end.index, baseOffset: end.offset, position: sizeBytes, term: end.term };
  const rowAt = (at: number): IndexRow => offsets.row(at) ?? last;
  const firstWhere = (holds: (row: IndexRow) => boolean): number =>
    firstIndexWhere(offsets.rows, (at) => holds(rowAt(at)));
  const blockOf = (
    first: number,
    after: number,
    from: number,
    until: number,
    part?: Block["part"],
  ): Block => {
    const { index, position } = rowAt(first);
    const { index: to, position: endPosition } = rowAt(after);
    // Estimate the size of the block's last entry. The offset index gets a new row after every `indexIntervalBytes`, so
    // all other entries end within that distance of the block's last row. The bytes beyond `smallEnd` therefore belong
    // to the last entry.
    const smallEnd = rowAt(after - 1).position + baseLimits.indexIntervalBytes;
    const expectedBytes = recordBytes === 0 ? 0 : 4 * recordBytes * (until - from);
    const ownBytes = Math.max(baseLimits.indexIntervalBytes, expectedBytes);
    const isForeign = to - index > 1 && endPosition - smallEnd > ownBytes;
    const bytes = (isForeign ? smallEnd : endPosition) - position;
    const likelyTo = isForeign ? to - 1 : to;
    const isSkip = offsets.isSkipAt(first);
    return { from: index, to, likelyTo, position, bytes, end: until, isSkip, hasSkips, part };
  };
  if (isTopic) {
    return parts.slice(0, BLOCKS_MAX).map(({ position, offset }, at) => {
      const first = firstWhere((row) => row.position > position) - 1;
      let after = first + 1;
      const endPosition = Math.min(sizeBytes, position + baseLimits.indexIntervalBytes);
      while (rowAt(after).position < endPosition && !offsets.isSkipAt(after)) after += 1;
      const nextWindow = (Math.floor(position / limits.windowBytes) + 1) * limits.windowBytes;
      const windowEnd = rowAt(firstWhere((row) => row.position >= nextWindow)).index;
      const part = { position, offset, windowEnd };
      return blockOf(first, after, offset, parts[at + 1]?.offset ?? Infinity, part);
    });
  }
  const startOf = (row: IndexRow): number => (id === undefined ? row.index : row.baseOffset);
  const blocks: Block[] = [];
  let at = Math.max(0, firstWhere((row) => startOf(row) > next) - 1);
  for (; at < offsets.rows && blocks.length < BLOCKS_MAX; at++) {
    const from = startOf(rowAt(at));
    const until = startOf(rowAt(at + 1));
    if (until > from) blocks.push(blockOf(at, at + 1, from, until));
  }
  return blocks;
}

/**
 * Rebuilds a block's skip entry from the local indexes. They do not store a `requiredCommitIndex` for each skip entry,
 * so the highest value in the segment is used.
 */
export async function skipAt(segment: Indexed, { from, to }: Block): Promise<Entry> {
  const { start, end } = segment;
  const { offsets } = await segment.indexes();
  const { requiredCommitIndex, givenUp } = await segment.abortedRanges();
  const { baseOffset, term } = offsets.rowForIndex(from) as IndexRow;
  const offset = to < end.index ? (offsets.rowForIndex(to) as IndexRow).baseOffset : end.offset;
  const after = { index: to, offset, term, appendedAt: start.appendedAt };
  const isLost = givenUp.some((lost) => lost.from === from);
  return skipBetween({ index: from, offset: baseOffset }, after, { requiredCommitIndex, isLost });
}
