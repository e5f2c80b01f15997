import { batchBaseOffset, batchEndOffset } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { PartitionReader } from "../topics.ts";

/** The part of one partition that a search has not covered yet. It shrinks at one of its ends. */
export class SearchRange {
  readonly log: PartitionReader;
  from: number;
  to: number;
  /**
   * A lower bound for the rank (sort key) of the remaining records. It only increases, which preserves the partition's
   * order.
   */
  rank: number = -Infinity;
  /** Set if a record of the range did not fit into the response, so the next page continues there. */
  isClosed = false;
  deleted = 0;
  readonly #isBackward: boolean;
  readonly #deletedAtFirst: number;
  /** The size of the next read. It begins with one batch, as most ranges of a large topic need no more. */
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

  /** Marks the offsets up to this boundary as covered. */
  advance(boundary: number): void {
    if (this.isClosed) return;
    if (this.#isBackward) this.to = Math.max(this.from, Math.min(this.to, boundary));
    else this.from = Math.min(this.to, Math.max(this.from, boundary));
  }

  /** Closes the range for this page, and marks this record and all that were covered after it as uncovered again. */
  closeAt(offset: number): void {
    this.isClosed = true;
    if (this.#isBackward) {
      this.to = offset + 1;
      return;
    }
    this.from = offset;
    // Reset the count, because the next page will count the records deleted since this page began.
    this.deleted = this.#deletedAtFirst;
  }

  /** Returns whether retention has deleted records of the range. */
  skipDeleted(): boolean {
    const from = Math.min(this.log.lowestOffset, this.to);
    if (from <= this.from) return false;
    this.deleted += from - this.from;
    this.from = from;
    return true;
  }

  /**
   * The next batches in the order of the search, and the boundary that is reached after them. Reads only go forward, so
   * a search backward guesses where to begin. If the guess is too far back, no batches are returned.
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
    // Step back by only half of the offsets that would fit into the next read, because record sizes vary.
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
