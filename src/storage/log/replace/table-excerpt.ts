/**
 * Extracts the part of the committed topic table that is needed to rewrite one chunk of a segment. The whole table can
 * be too large to send to a worker thread.
 */
import { assert, isCompressed } from "#base";
import type { Entry } from "#base";
import { batchesOf, comparePartitions, offsetsOf } from "../format/topic-entry.ts";
import type { Erasure, PartitionId } from "../format/topic-entry.ts";
import { DELETED_TOPICS, Erasures } from "../topics/erasures.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import type { RemovalRules, RemovalTable } from "../topics/removed.ts";
import { inSlices } from "../turns.ts";

/** One row per partition, in partition order: topic id, partition, first offset, end offset (exclusive). */
export type ExtentRows = Float64Array;
const EXTENT_FIELDS = 4;

/**
 * Collects, for each partition, the range of offsets that the added entries contain. A batch of a compacted copy counts
 * both for the copy and for the partition that was compacted.
 */
export class Extents {
  hasCompressed: boolean = false;
  readonly #all = new PartitionMap<{ -readonly [Key in keyof Erasure]: Erasure[Key] }>();

  add(entry: Entry): void {
    for (const part of batchesOf(entry)) {
      const { from, to } = offsetsOf(part.batch);
      this.hasCompressed ||= isCompressed(part.batch);
      this.#widen(part, from, to);
      if (part.origin !== undefined) this.#widen(part.origin, from, to);
    }
  }

  #widen(id: PartitionId, from: number, to: number): void {
    const known = this.#all.get(id);
    if (known === undefined) {
      this.#all.set(id, { topicId: id.topicId, partition: id.partition, from, to });
      return;
    }
    known.from = Math.min(known.from, from);
    known.to = Math.max(known.to, to);
  }

  rows(): ExtentRows {
    const sorted = [...this.#all].sort(comparePartitions);
    return Float64Array.from(
      sorted.flatMap(({ topicId, partition, from, to }) => [topicId, partition, from, to]),
    );
  }
}

/** The topic state for one chunk. It is mostly a typed array, which is much faster to send to a thread than objects. */
export interface TableExcerpt {
  /**
   * Five numbers per partition: topic id, partition number, 1 if the topic exists (otherwise 0), `lowestOffset` and
   * `ownLowestOffset`. Both offsets are −1 if the partition is not in the topic table.
   */
  readonly rows: Float64Array;
  readonly isIncomplete: boolean;
  readonly lowestOffset: number;
  readonly ranges: KnownErasure[];
  readonly spans: KnownErasure[];
}
const ROW_FIELDS = 5;

/**
 * Extracts the topic state for the partitions in `extents`. This yields to the event loop, so a removal can be
 * committed partway through, or later while the copy job runs. A stale excerpt is safe: committed removals are never
 * undone, so the job at worst keeps records that it could have dropped.
 */
export async function excerptOf(
  { topics, lowestOffset }: RemovalRules,
  extents: ExtentRows,
): Promise<TableExcerpt> {
  let isIncomplete = false;
  const rows = new Float64Array((extents.length / EXTENT_FIELDS) * ROW_FIELDS);
  const ranges: KnownErasure[] = [];
  const spans: KnownErasure[] = [];
  const add = (at: number, row: number): void => {
    const { erasures } = topics;
    const [topicId = 0, partition = 0, from = 0, to = 0] = extents.subarray(at);
    const id = { topicId, partition };
    const { lowestOffset: lowest = -1, ownLowestOffset: ownLowest = -1 } =
      topics.partition(id) ?? {};
    const exists = topics.withId(topicId) === undefined ? 0 : 1;
    rows.set([topicId, partition, exists, lowest, ownLowest], row);
    if (erasures.count > 0) for (const each of erasures.touching(id, from, to)) ranges.push(each);
    if (erasures.forgotten.count > 0) spans.push(...erasures.forgotten.touching(id, 0, Infinity));
  };
  await inSlices(extents.length / EXTENT_FIELDS, (from, to) => {
    isIncomplete ||= topics.isIncomplete;
    for (let n = from; n < to; n++) add(n * EXTENT_FIELDS, n * ROW_FIELDS);
  });
  spans.push(...topics.erasures.forgotten.touching(DELETED_TOPICS, 0, Infinity));
  return { rows, isIncomplete, lowestOffset, ranges, spans };
}

/**
 * Wraps an excerpt in the interface of the topic table. Looking up a partition outside the excerpt fails an assertion,
 * because such a partition must never count as deleted.
 */
export function removedIn(excerpt: TableExcerpt): RemovalRules {
  const { rows, isIncomplete, lowestOffset, ranges, spans } = excerpt;
  const partitions = new PartitionMap<{ readonly found: ReturnType<RemovalTable["partition"]> }>();
  const topicsExist = new Map<number, boolean>();
  for (let row = 0; row < rows.length; row += ROW_FIELDS) {
    const [topicId = 0, partition = 0, exists, lowest = -1, ownLowest = -1] = rows.subarray(row);
    const found = lowest < 0 ? undefined : { lowestOffset: lowest, ownLowestOffset: ownLowest };
    partitions.set({ topicId, partition }, { found });
    topicsExist.set(topicId, exists === 1);
  }
  const topics: RemovalTable = {
    isIncomplete,
    erasures: new Erasures(ranges, new Erasures(spans)),
    partition: (id) => {
      const row = partitions.get(id);
      assert(row !== undefined, "an excerpt has each partition of its chunk");
      return row.found;
    },
    withId: (topicId) => {
      const exists = topicsExist.get(topicId);
      assert(exists !== undefined, "an excerpt has each topic of its chunk");
      return exists ? {} : undefined;
    },
  };
  return { topics, lowestOffset };
}
