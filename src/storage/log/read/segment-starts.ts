import type { PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { ReadBlock, RowHint } from "../segment/side-search.ts";
import type { TopicRow } from "../topics/table-layout.ts";

/**
 * The maximum number of cached rows, which take about 2 MB. A binary search over 65,536 segments takes 16 steps, so
 * this is enough for 1,024 partitions that are read concurrently in a log of that size.
 */
const ROWS_MAX = 16_384;
/** Each block is cached under two keys, so this allows 512 blocks, which also take about 2 MB. */
const BLOCK_KEYS_MAX = 1_024;

type Block = Uint8Array | Promise<Uint8Array>;

/**
 * Caches each partition's offsets at the start of each segment (`Segment.rowBefore`), which never change. Consecutive
 * reads of a partition repeat the same binary search over the segments. Without the cache, each step of that search
 * would cost several disk calls.
 *
 * The searches also share the blocks that they read from `.side` files, each of which has the rows of many partitions.
 * That matters most on a new leader: all readers search at once, and consumers wait until their groups are loaded.
 */
export class SegmentStarts {
  readonly #rows = new SegmentCache<TopicRow>(ROWS_MAX);
  readonly #blocks = new SegmentCache<Block>(BLOCK_KEYS_MAX);

  async of(segment: Segment, id: PartitionId, hint: RowHint): Promise<TopicRow | undefined> {
    const key = `${id.topicId} ${id.partition}`;
    let row = this.#rows.get(segment, key);
    if (row !== undefined) return row;
    try {
      row = await segment.rowBefore(id, hint, (read) => this.#withCache(segment, id, read));
      return row && this.#rows.set(segment, key, row);
    } finally {
      // Unless the topic is deleted, a block is unreadable or damaged. The next search must see whether it is repaired.
      if (row === undefined) this.#blocks.forget(segment);
    }
  }

  /** A pending read is shared only within its topic, because it may wait behind many other calls in that topic's flow. */
  #withCache(segment: Segment, { topicId }: PartitionId, read: ReadBlock): ReadBlock {
    const blocks = this.#blocks;
    return async (position, length) => {
      const sharedKey = `${position}`;
      const ownKey = `${position} ${topicId}`;
      const share = (bytes: Uint8Array): Block => blocks.set(segment, sharedKey, bytes);
      const known = blocks.get(segment, sharedKey) ?? blocks.get(segment, ownKey);
      return known ?? blocks.set(segment, ownKey, read(position, length).then(share));
    };
  }

  /**
   * Call this if a batch was not found. The cached values were read without a checksum, so they may be wrong, and their
   * side file may since have been repaired.
   */
  clear(): void {
    this.#rows.clear();
    this.#blocks.clear();
  }
}

/** Values by segment and key. The cache empties itself after `countMax` additions, and keeps no segment in memory. */
class SegmentCache<Value> {
  readonly #countMax: number;
  #values = new WeakMap<Segment, Map<string, Value>>();
  #count = 0;

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  get(segment: Segment, key: string): Value | undefined {
    return this.#values.get(segment)?.get(key);
  }

  set(segment: Segment, key: string, value: Value): Value {
    if (this.#count >= this.#countMax) this.clear();
    this.#count += 1;
    const values = this.#values.get(segment) ?? new Map<string, Value>();
    this.#values.set(segment, values.set(key, value));
    return value;
  }

  forget(segment: Segment): void {
    this.#values.delete(segment);
  }

  clear(): void {
    this.#values = new WeakMap();
    this.#count = 0;
  }
}
