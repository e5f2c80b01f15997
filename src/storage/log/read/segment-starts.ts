import type { PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { RowHint } from "../segment/side-search.ts";
import type { TopicRow } from "../topics/table-layout.ts";

/**
 * The maximum number of cached values, which take about 2 MB. A binary search over 65,536 segments takes 16 steps, so
 * this is enough for 1,024 partitions that are read concurrently in a log of that size.
 */
const ROWS_MAX = 16_384;

/**
 * Caches each partition's offsets at the start of each segment (`Segment.rowBefore`), which never change. Consecutive
 * reads of a partition repeat the same binary search over the segments. Without the cache, each step of that search
 * would cost two disk calls.
 */
export class SegmentStarts {
  #rows = new WeakMap<Segment, Map<string, TopicRow>>();
  #count = 0;

  async of(segment: Segment, id: PartitionId, hint: RowHint): Promise<TopicRow | undefined> {
    const key = `${id.topicId} ${id.partition}`;
    const known = this.#rows.get(segment)?.get(key);
    if (known !== undefined) return known;
    const row = await segment.rowBefore(id, hint);
    if (row === undefined) return undefined;
    if (this.#count >= ROWS_MAX) this.clear();
    this.#count += 1;
    this.#rows.set(segment, (this.#rows.get(segment) ?? new Map<string, TopicRow>()).set(key, row));
    return row;
  }

  /**
   * Call this if a batch was not found. The cached values were read without a checksum, so they may be wrong, and their
   * side file may since have been repaired.
   */
  clear(): void {
    this.#rows = new WeakMap();
    this.#count = 0;
  }
}
