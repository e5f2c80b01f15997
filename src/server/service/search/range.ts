import { batchBaseOffset, batchEndOffset } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { PartitionReader } from "../topics.ts";

/**
 * The offsets of one partition that remain to be searched. A forward search raises `from` as it proceeds, and a
 * backward search lowers `to`.
 */
export class SearchRange {
  readonly log: PartitionReader;
  from: number;
  to: number;
  /**
   * A lower bound on the rank (sort key) of the records left in this range. It never decreases, so the results from one
   * partition stay in log order even if their timestamps are out of order.
   */
  rank: number = -Infinity;
  /**
   * Set once a match from this range did not fit into the response. The current page stops searching this range, and
   * the next page resumes at that match.
   */
  isClosed = false;
  deleted = 0;
  readonly #isBackward: boolean;
  readonly #deletedAtFirst: number;
  /**
   * The byte limit for the next read. The initial value reads a single batch, which is all that a search needs from
   * most partitions of a large topic.
   */
  #readBytes = 1;
  #readOffsets = 1;

  constructor(log: PartitionReader, from: number, to: number, isBackward: boolean) {
    this.log = log;
    this.from = from;
    this.to = to;
    this.#isBackward = isBackward;
    this.skipDeleted();
    this.#deletedAtFirst = this.deleted;
  }

  get isOpen(): boolean {
    return !this.isClosed && this.from < this.to;
  }

  /**
   * Removes the searched offsets from the range, by moving its start (or in a backward search, its end) to `boundary`.
   */
  advance(boundary: number): void {
    if (this.isClosed) return;
    if (this.#isBackward) this.to = Math.max(this.from, Math.min(this.to, boundary));
    else this.from = Math.min(this.to, Math.max(this.from, boundary));
  }

  /**
   * Stops searching this range for the current page, and rewinds the range so that the next page starts with the record
   * at `offset`.
   */
  closeAt(offset: number): void {
    this.isClosed = true;
    if (this.#isBackward) {
      this.to = offset + 1;
      return;
    }
    this.from = offset;
    // The next page restarts at `offset`, and will count the records that retention deleted during this page. Remove
    // them from this page's count, so that they are not reported twice.
    this.deleted = this.#deletedAtFirst;
  }

  /** Moves the start of the range past any records that retention has deleted. Returns whether there were any. */
  skipDeleted(): boolean {
    const from = Math.min(this.log.lowestOffset, this.to);
    if (from <= this.from) return false;
    this.deleted += from - this.from;
    this.from = from;
    return true;
  }

  /**
   * Returns the next batches in search order, and the offset to pass to `advance` once they are searched.
   *
   * The log can only be read forward, so a backward search guesses how far before `to` it should start reading. If it
   * starts too early, the read does not reach `to`. This method then returns no batches, and the next call starts
   * closer to `to`.
   */
  async read(signal: AbortSignal): Promise<RangeRead> {
    const { log } = this;
    const start = this.#isBackward ? Math.max(this.from, this.to - this.#readOffsets) : this.from;
    const all =
      log.readCached(start, this.#readBytes) ?? (await log.read(start, this.#readBytes, signal));
    const bytes = all.reduce((sum, batch) => sum + batch.length, 0);
    const end = batchEndOffset(all.at(-1) as Uint8Array);
    const batches = all.filter((batch) => batchBaseOffset(batch) < this.to);
    this.#readBytes = Math.min(baseLimits.readChunkBytes, 4 * bytes);
    if (!this.#isBackward) return { batches, boundary: end, bytes };
    if (end < this.to) {
      this.#readOffsets = Math.ceil((this.to - end) / 2);
      return { batches: [], boundary: this.to, bytes };
    }
    const first = Math.min(start, batchBaseOffset(all[0] as Uint8Array));
    // Estimate from this read how many offsets the next read can cover, and start only half that far back. Record sizes
    // vary, and a read that does not reach `to` has to be repeated.
    this.#readOffsets = Math.ceil((((end - first) / bytes) * this.#readBytes) / 2);
    return { batches: batches.reverse(), boundary: first, bytes };
  }
}

export interface RangeRead {
  readonly batches: readonly Uint8Array[];
  readonly boundary: number;
  /** The total bytes read, including batches that are not returned. */
  readonly bytes: number;
}
