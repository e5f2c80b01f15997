import type { Shares } from "#base";
import * as limits from "../limits.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";

interface Begun<T> {
  readonly segment: Segment;
  readonly generation: number;
  readonly result: Promise<T | undefined>;
}

/**
 * Prefetches from several consecutive segments concurrently, for one reader that consumes the results in order.
 *
 * Each prefetch uses one unit of `budget` until the reader takes its result, which limits open files and memory. If the
 * budget is exhausted, `take` returns undefined instead of waiting, and the reader must read the segment itself.
 */
export class SegmentsAhead<T> {
  readonly #segments: SegmentList;
  readonly #budget: Shares;
  readonly #read: (segment: Segment) => Promise<T>;
  readonly #begun: Begun<T>[] = [];
  #width = 1;

  constructor(segments: SegmentList, budget: Shares, read: (segment: Segment) => Promise<T>) {
    this.#segments = segments;
    this.#budget = budget;
    this.#read = read;
  }

  /** Increases the read-ahead by one segment. Call this when prefetched results are likely to be used. */
  widen(): void {
    this.#width = Math.min(this.#width + 1, limits.segmentsAheadMax);
  }

  /**
   * Returns the prefetched result for `segment`, and starts prefetching the segments after it. Returns undefined if the
   * prefetch budget is exhausted, if the prefetch failed, or if the segment was truncated or rewritten in the meantime.
   */
  async take(segment: Segment): Promise<T | undefined> {
    if (this.#begun.length > 0 && this.#begun[0]?.segment !== segment) await this.drop();
    while (this.#begun.length < this.#width) {
      const last = this.#begun.at(-1)?.segment;
      // An edit has removed that segment. The reader will reach its replacement, and prefetching then starts again.
      if (last !== undefined && !this.#segments.has(last)) break;
      const next = last === undefined ? segment : this.#segments.after(last);
      if (next === undefined || next.isCold || !this.#budget.admits("", 1)) break;
      this.#budget.add("", 1);
      const result = this.#read(next).catch(() => undefined);
      this.#begun.push({ segment: next, generation: next.generation, result });
    }
    return this.#takeFirst();
  }

  /**
   * Waits for all started prefetches and discards their results, so that none is still running after the reader has
   * finished.
   */
  async drop(): Promise<void> {
    while (this.#begun.length > 0) await this.#takeFirst();
  }

  async #takeFirst(): Promise<T | undefined> {
    const first = this.#begun.shift();
    if (first === undefined) return undefined;
    const result = await first.result;
    this.#budget.add("", -1);
    if (first.generation !== first.segment.generation) return undefined;
    this.#segments.markIndexesUsed(first.segment);
    return result;
  }
}
