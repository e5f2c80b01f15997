import { DEFAULT_TOPIC_ID, firstIndexWhere } from "#base";
import { memoryPlan } from "#memory";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import { type Block, blocksOf, type Indexed } from "./blocks.ts";

type Source = Indexed & Pick<Segment, "firstIndex" | "generation">;

/** The estimated memory of a block, and the overhead of a list of blocks. */
const BLOCK_BYTES = 200;
const LIST_BYTES = 300;

interface Known {
  /** Held weakly, so that this cache does not keep a deleted segment and its indexes in memory. */
  readonly segment: WeakRef<Source>;
  readonly generation: number;
  /** The cached `blocks` can serve reads that start at this offset or later. */
  readonly from: number;
  readonly blocks: Block[];
}

/**
 * An LRU cache of index lookups (`blocksOf`), per segment and partition. Without it, every lookup would read the
 * segment's index files. The same lookup is repeated often: by a consumer's successive reads, by their read-ahead, and
 * by each pass of a compaction.
 *
 * The cache is limited by bytes rather than by segment count, so a small partition fits even if it is spread over
 * thousands of segments.
 */
export class RecentBlocks {
  /** The least recently used first. */
  readonly #known = new Map<string, Known>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number = memoryPlan().coldBlockCacheBytes) {
    this.#bytesMax = bytesMax;
  }

  /**
   * Returns the cached result of `blocksOf`, or undefined on a cache miss. The result may have fewer blocks than a
   * fresh lookup would return.
   */
  get(segment: Source, id: PartitionId | undefined, next: number): Block[] | undefined {
    if (id === undefined) return undefined;
    const key = keyOf(segment, id);
    const known = this.#known.get(key);
    if (known?.segment.deref() !== segment || known.generation !== segment.generation) {
      return undefined;
    }
    const { blocks, from } = known;
    const first = firstIndexWhere(blocks.length, (at) => (blocks[at] as Block).end > next);
    const hasMore = next < Infinity && (blocks.at(-1)?.end ?? Infinity) < Infinity;
    // If the segment has more blocks than are cached, a cache hit requires at least two remaining blocks. The reader
    // uses the distance between two consecutive blocks to tell whether its partition is interleaved with others.
    if (next < from || (hasMore && blocks.length - first < 2)) return undefined;
    this.#note(key, known);
    return blocks.slice(first);
  }

  /** Calls `blocksOf`, and caches the result for partitions of topics other than `default`. */
  async load(
    segment: Source,
    id: PartitionId | undefined,
    next: number,
    recordBytes: number,
  ): Promise<Block[]> {
    const { generation } = segment;
    const blocks = await blocksOf(segment, id, next, recordBytes);
    if (id === undefined || id.topicId === DEFAULT_TOPIC_ID || next === Infinity) return blocks;
    // If the first block starts after the requested offset (`next`), the segment has no earlier batch of this
    // partition. A lookup of any lower offset would return the same blocks, so cache them as valid from offset 0.
    const from = (blocks[0]?.part?.offset ?? Infinity) > next ? 0 : next;
    this.#note(keyOf(segment, id), { segment: new WeakRef(segment), generation, from, blocks });
    return blocks;
  }

  #note(key: string, known: Known): void {
    this.#delete(key);
    this.#known.set(key, known);
    this.#bytes += bytesOf(known);
    if (this.#bytes <= this.#bytesMax) return;
    for (const oldest of this.#known.keys()) {
      this.#delete(oldest);
      if (this.#bytes <= this.#bytesMax) return;
    }
  }

  #delete(key: string): void {
    const known = this.#known.get(key);
    if (known !== undefined) this.#bytes -= bytesOf(known);
    this.#known.delete(key);
  }
}

function keyOf({ firstIndex }: Source, { topicId, partition }: PartitionId): string {
  return `${firstIndex} ${topicId} ${partition}`;
}

function bytesOf({ blocks }: Known): number {
  return LIST_BYTES + blocks.length * BLOCK_BYTES;
}
