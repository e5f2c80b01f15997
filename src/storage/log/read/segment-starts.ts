import type { PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { RowHint } from "../segment/side-search.ts";
import type { TopicRow } from "../topics/topic-table.ts";

/** The cache size: about 2 MB, and enough for 1,024 concurrently read partitions in a log of 65,536 segments. */
const ROWS_MAX = 16_384;

/**
 * A cache of `Segment.rowBefore`. Consecutive reads of a partition search the same segments, which would
 * cost two disk calls for each step. The offsets before a segment never change.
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

  /** Call this if a batch was not found: the rows have no checksum, and their file may be repaired. */
  clear(): void {
    this.#rows = new WeakMap();
    this.#count = 0;
  }
}
