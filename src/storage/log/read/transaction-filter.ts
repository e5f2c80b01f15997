import {
  batchProducerId,
  gapInPlaceOf,
  hasCode,
  isMarkerBatch,
  isTransactionalBatch,
  markerResult,
  offsetOutOfRange,
  type ProglogError,
} from "#base";
import type { Isolation, TransactionResult } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { recordsLost } from "../disk/disk-errors.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import { missingCopy } from "./awaited.ts";

/** A stored batch with its offsets, and the index of its entry. */
export interface PlacedBatch extends OffsetRange {
  readonly index: number;
  readonly batch: Uint8Array;
}

/**
 * Returns the batch, unless the isolation level hides it. In that case, returns a gap batch, which covers the same
 * offsets but has no records.
 */
export function visibleBatch(
  batch: Uint8Array,
  isAborted: boolean,
  isolation: Isolation | undefined,
): Uint8Array {
  if (!isTransactionalBatch(batch) || isolation === "uncommitted") return batch;
  const isHidden = isMarkerBatch(batch) ? isolation === undefined : isAborted;
  return isHidden ? gapInPlaceOf(batch) : batch;
}

/**
 * Whether a batch belongs to a transaction that is missing from the topic table, because the entry that registered its
 * producer is damaged. Such a transaction does not hold back the stable offset, so it may still be open.
 */
export function isUntracked(batch: Uint8Array, table: TopicTable): boolean {
  if (!table.isIncomplete || !hasTransactionRecords(batch)) return false;
  return table.transactions.ofProducer(batchProducerId(batch)) === undefined;
}

function hasTransactionRecords(batch: Uint8Array): boolean {
  return isTransactionalBatch(batch) && !isMarkerBatch(batch);
}

export interface FilterDeps {
  readonly segments: SegmentList;
  readonly committed: Pick<CommittedTopics, "index" | "table">;
  /** Consecutive batches of the partition, as they are stored. */
  readonly read: (
    offset: number,
    options: { maxBytes: number; limitOffset: number },
  ) => Promise<readonly PlacedBatch[]>;
}

/**
 * Replaces the aborted batches in the result of one disk read with gap batches. All batches are below the stable
 * offset, so their transactions have ended. A batch is therefore committed unless a segment lists it as aborted.
 *
 * The exception is a batch that precedes a lost entry, because that entry may have been the abort. The filter then
 * reads ahead to the batch's transaction marker. If it cannot find the marker, it reports the batch as lost.
 */
export class TransactionFilter {
  readonly #id: PartitionId;
  readonly #deps: FilterDeps;
  /** The aborted ranges by producer id, in descending offset order. */
  readonly #aborted = new Map<number, OffsetRange[]>();
  /** The last transaction marker found for each producer id. */
  readonly #markers = new Map<number, { offset: number; result: TransactionResult }>();
  #lastLostIndex = 0;
  /** Whether reading ahead to a commit or abort marker failed because the archive has lost entries. */
  #isLossCold = false;

  constructor(id: PartitionId, deps: FilterDeps) {
    this.#id = id;
    this.#deps = deps;
  }

  /**
   * Filters `found` according to the isolation level. Stops before the first batch whose transaction outcome cannot be
   * determined because of damage. Throws `DATA_LOSS` if that would leave no batch to return.
   */
  async apply(
    found: readonly PlacedBatch[],
    isolation: Isolation | undefined,
  ): Promise<Uint8Array[]> {
    await this.#collect(found.filter(({ batch }) => hasTransactionRecords(batch)));
    const batches: Uint8Array[] = [];
    for (const each of found) {
      const { batch, index } = each;
      let isAborted = false;
      if (hasTransactionRecords(batch)) {
        const isSure =
          index > this.#lastLostIndex && !isUntracked(batch, this.#deps.committed.table);
        const result = isSure ? this.#resultByRanges(each) : await this.#resultByMarker(each);
        if (result === undefined && batches.length === 0) {
          throw unknownResult(each, this.#isLossCold);
        }
        if (result === undefined) break;
        isAborted = result === "abort";
      }
      batches.push(visibleBatch(batch, isAborted, isolation));
    }
    return batches;
  }

  async #collect(batches: readonly PlacedBatch[]): Promise<void> {
    const [first] = batches;
    if (first === undefined) return;
    const wanted = { from: first.from, to: (batches.at(-1) as PlacedBatch).to };
    const { segments, committed } = this.#deps;
    for (const segment of await this.#segmentsWithEnds(batches)) {
      const ranges = await segment.reading(() => segment.abortedRanges());
      // A segment merge drops a transaction's abort entry once a later entry has removed the aborted records. A lagging
      // replica can receive the merged entries before it commits that removal. The aborted records would then still be
      // readable and would look committed, so fail the read.
      if (ranges.requiredCommitIndex > committed.index) throw missingCopy(first.from, first.to);
      segments.markIndexesUsed(segment);
      this.#lastLostIndex = Math.max(this.#lastLostIndex, ranges.lastLostIndex);
      for (const range of ranges.within(this.#id, wanted)) {
        const known = this.#aborted.get(range.producerId);
        if (known === undefined) this.#aborted.set(range.producerId, [range]);
        else known.push(range);
      }
    }
    // Retention or a merge may have dropped an abort entry after these batches were read, which would make aborted
    // batches look committed. If that happened, the first of these batches has been removed too. So check the first
    // batch, and fail the read if it has been removed.
    const partition = committed.table.partition(this.#id);
    const isRemoved = first.to <= (partition?.ownLowestOffset ?? Infinity);
    if (isRemoved || first.index < segments.first.firstIndex) {
      throw offsetOutOfRange(first.from, { lowestOffset: partition?.lowestOffset ?? 0 });
    }
    for (const ranges of this.#aborted.values()) ranges.reverse();
  }

  /**
   * Returns the segments that can contain the commit or abort of the batches' transactions, in order. For each batch,
   * the search starts at its own segment. It includes the following segments for as long as a transaction that began at
   * or before the batch is still open at their start.
   */
  async #segmentsWithEnds(batches: readonly PlacedBatch[]): Promise<Set<Segment>> {
    const { segments } = this.#deps;
    const found = new Set<Segment>();
    let last: Segment | undefined;
    for (const [at, { index }] of batches.entries()) {
      if (last === undefined || index >= last.end.index) last = segments.forIndex(index);
      if (last === undefined) break;
      found.add(last);
      // Skip the search below if the next batch is in a segment that is already in `found`. The search for that later
      // batch also finds every segment that the current batch needs.
      if ((batches[at + 1]?.index ?? Infinity) < last.end.index) continue;
      for (let next = segments.after(last); next !== undefined; next = segments.after(next)) {
        if ((await next.oldestOpenIndex()) > index) break;
        found.add((last = next));
      }
    }
    return found;
  }

  /**
   * Returns "abort" if the batch lies in one of its producer's aborted offset ranges, and otherwise "commit". Pass
   * batches in ascending offset order, because each call discards the ranges before its batch.
   */
  #resultByRanges({ batch, from }: PlacedBatch): TransactionResult {
    const ranges = this.#aborted.get(batchProducerId(batch)) ?? [];
    while ((ranges.at(-1)?.to ?? Infinity) <= from) ranges.pop();
    return (ranges.at(-1)?.from ?? Infinity) <= from ? "abort" : "commit";
  }

  /**
   * Finds the outcome of a batch's transaction by reading the partition up to the producer's next transaction marker.
   * Returns undefined if the read reaches damaged data or the end of the partition first.
   */
  async #resultByMarker({ batch, to }: PlacedBatch): Promise<TransactionResult | undefined> {
    const producerId = batchProducerId(batch);
    const known = this.#markers.get(producerId);
    if (known !== undefined && known.offset >= to) return known.result;
    const limitOffset = this.#deps.committed.table.partition(this.#id)?.nextOffset ?? 0;
    const options = { maxBytes: baseLimits.readChunkBytes, limitOffset };
    for (let offset = to; offset < limitOffset;) {
      const later = await this.#deps.read(offset, options).catch((error: unknown) => {
        if (!hasCode(error, "DATA_LOSS")) throw error;
        this.#isLossCold = "cold" in error.details;
        return [];
      });
      const marker = later.find(
        (each) => isMarkerBatch(each.batch) && batchProducerId(each.batch) === producerId,
      );
      if (marker !== undefined) {
        const result = markerResult(marker.batch);
        this.#markers.set(producerId, { offset: marker.from, result });
        return result;
      }
      offset = later.at(-1)?.to ?? limitOffset;
    }
    return undefined;
  }
}

function unknownResult({ from, to }: OffsetRange, isCold: boolean): ProglogError {
  const why = isCold
    ? "an object in the archive is missing or damaged"
    : "entries are damaged on this server's disk";
  const what = `belong to a transaction whose outcome is unknown, because ${why}`;
  return recordsLost(from, to, what, isCold ? { cold: "true" } : {});
}
