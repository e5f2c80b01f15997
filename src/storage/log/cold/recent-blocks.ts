import { DEFAULT_TOPIC_ID, firstIndexWhere } from "#base";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Segment } from "../segment/segment.ts";
import { type Block, blocksOf, type Indexed } from "./blocks.ts";

type Source = Indexed & Pick<Segment, "firstIndex" | "generation">;

interface Known {
  readonly segment: Source;
  readonly generation: number;
  readonly from: number;
  readonly blocks: Block[];
}

/**
 * The blocks that readers of topics have used last. A replay needs the same ones for many reads and for their
 * read-ahead, and each would otherwise read the `.parts` file and compute hundreds of them.
 */
export class RecentBlocks {
  /** The least recently used first. */
  readonly #known = new Map<string, Known>();

  /** Like `blocksOf`, but it can return fewer. */
  of(
    segment: Source,
    id: PartitionId | undefined,
    next: number,
    recordBytes: number,
  ): Promise<Block[]> {
    if (id === undefined || id.topicId === DEFAULT_TOPIC_ID)
      return blocksOf(segment, id, next, recordBytes);
    const key = `${segment.firstIndex} ${id.topicId} ${id.partition}`;
    const known = this.#known.get(key);
    if (
      known?.segment === segment &&
      known.generation === segment.generation &&
      known.from <= next
    ) {
      const { blocks } = known;
      const first = firstIndexWhere(blocks.length, (at) => (blocks[at] as Block).end > next);
      if (first < blocks.length || next === Infinity) {
        this.#note(key, known);
        return Promise.resolve(blocks.slice(first));
      }
    }
    const { generation } = segment;
    return blocksOf(segment, id, next, recordBytes).then((blocks) => {
      if (blocks.length > 0) this.#note(key, { segment, generation, from: next, blocks });
      return blocks;
    });
  }

  #note(key: string, known: Known): void {
    this.#known.delete(key);
    this.#known.set(key, known);
    const [oldest = key] = this.#known.keys();
    if (this.#known.size > limits.recentBlockListsMax) this.#known.delete(oldest);
  }
}
