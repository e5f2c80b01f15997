import { COMPACTION_LEVEL, isEmptiedBatch, ProglogError } from "../../base/index.ts";
import { eraseRecords } from "../format/erased-batch.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { readRun } from "../read/topic-reader.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { Erasures } from "../topics/erasures.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import type { TopicTable } from "../topics/topic-table.ts";

export interface ErasedCopiesDeps {
  readonly segments: SegmentList;
  readonly table: TopicTable;
  /** Sealed segments in which earlier searches have found no copy, with their `life` at that time. */
  readonly withoutCopies: WeakMap<Segment, number>;
}

/**
 * One search for erased records in the copies that compaction has made. No table remembers former
 * copies, but their batches stay on the disk like other removed ones, and name their origin. So this
 * looks at each topic in a segment's index that is no topic of clients now.
 */
export class ErasedCopies {
  readonly #deps: ErasedCopiesDeps;
  readonly #sought: ReadonlySet<KnownErasure>;
  readonly #ranges = new Erasures();
  /** The index of the last erasure. A copy that begins after an erasure does not get its content. */
  readonly #endIndex: number;
  /** An index in the next segment to look at. */
  #nextIndex: number;
  /** The first index of the first segment that keeps its content, because it cannot be rewritten. */
  #failedIndex = Infinity;
  /** The origins of the topics that were seen; undefined for one that is no copy. */
  readonly #origins = new Map<number, PartitionId | undefined>();

  constructor(deps: ErasedCopiesDeps, erasures: readonly KnownErasure[]) {
    this.#deps = deps;
    // A leader can commit entries before it has written them.
    const written = erasures.filter(({ index }) => index < deps.segments.active.end.index);
    this.#sought = new Set(written);
    for (const erasure of written) this.#ranges.add(erasure);
    this.#nextIndex = written.reduce((first, { topicId }) => Math.min(first, topicId), Infinity);
    this.#endIndex = written.reduce((last, { index }) => Math.max(last, index), 0);
  }

  get isOver(): boolean {
    return Math.max(this.#nextIndex, this.#deps.segments.first.firstIndex) >= this.#endIndex;
  }

  /** Whether this search has shown that no copy has the content. */
  isClean(erasure: KnownErasure): boolean {
    return this.isOver && this.#sought.has(erasure) && erasure.index < this.#failedIndex;
  }

  /**
   * Looks at the next segment, and returns it if it must be rewritten. The next call then looks at it
   * again, and passes it if it is among the `failed` ones.
   */
  async look(failed: ReadonlySet<Segment>): Promise<Segment | undefined> {
    const { segments } = this.#deps;
    const segment = segments.forIndex(this.#nextIndex) ?? segments.first;
    const { index: end } = segment.end;
    if (await segment.reading(() => this.#hasContent(segment))) {
      if (!failed.has(segment)) return segment;
      this.#failedIndex = Math.min(this.#failedIndex, segment.firstIndex);
    }
    // A log that was replaced can end before the erasures.
    this.#nextIndex = end > this.#nextIndex ? end : Infinity;
    return undefined;
  }

  async #hasContent(segment: Segment): Promise<boolean> {
    const { segments, table, withoutCopies } = this.#deps;
    const { life } = segment;
    const next = segments.after(segment);
    const isBeforeCopies = next !== undefined && next.head.featureLevel < COMPACTION_LEVEL;
    if (isBeforeCopies || withoutCopies.get(segment) === life) return false;
    const ids = (await segment.topicIds()).filter((id) => table.withId(id) === undefined);
    for (const id of ids) if (await this.#copyHasContent(segment, id)) return true;
    const hasCopies = ids.some((id) => this.#origins.get(id) !== undefined);
    if (next !== undefined && !hasCopies) withoutCopies.set(segment, life);
    return false;
  }

  /** Reads only the first batch of a topic, and those with erased offsets. */
  async #copyHasContent(segment: Segment, topicId: number): Promise<boolean> {
    const id = { topicId, partition: 0 };
    const rows = await segment.partRows(id, 0, Infinity);
    for (const [at, row] of rows.entries()) {
      if (this.#origins.has(topicId)) {
        const origin = this.#origins.get(topicId);
        if (origin === undefined) return false;
        const range = { from: row.offset, to: rows[at + 1]?.offset ?? Infinity };
        if (this.#ranges.within(origin, range).length === 0) continue;
      }
      // Damaged batches are looked at after their repair.
      for (const found of (await readRun(segment, [row], id)).batches) {
        const { origin, batch } = found;
        if (isEmptiedBatch(batch)) continue;
        this.#origins.set(topicId, origin);
        if (origin === undefined) return false;
        if (await hasContent(batch, this.#ranges.within(origin, found))) return true;
      }
    }
    return false;
  }
}

/** If a batch cannot be decoded, the rewrite fails too, and reports it. */
async function hasContent(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  try {
    return ranges.length > 0 && (await eraseRecords(batch, ranges)) !== batch;
  } catch (error) {
    if (error instanceof ProglogError) return true;
    throw error;
  }
}
