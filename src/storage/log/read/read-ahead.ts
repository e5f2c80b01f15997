import type { Quota } from "#base";
import * as limits from "../limits.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";

interface Begun<T> {
  readonly segment: Segment;
  readonly generation: number;
  readonly result: Promise<T | undefined>;
}

/**
 * Reads consecutive segments concurrently, for one reader that takes the results in order. A read
 * counts against the budget until its result is taken, so the budget limits open files and
 * memory. A reader never waits for the budget: without a result, it reads the segment by itself.
 */
export class SegmentsAhead<T> {
  readonly #segments: SegmentList;
  readonly #budget: Quota;
  readonly #read: (segment: Segment) => Promise<T>;
  readonly #begun: Begun<T>[] = [];
  #width = 1;

  constructor(segments: SegmentList, budget: Quota, read: (segment: Segment) => Promise<T>) {
    this.#segments = segments;
    this.#budget = budget;
    this.#read = read;
  }

  /** Increases the read-ahead by one segment. Call this after a prefetched result was useful. */
  widen(): void {
    this.#width = Math.min(this.#width + 1, limits.segmentsAheadMax);
  }

  /**
   * The result for a segment. Undefined if the budget is used up, if the read failed, or if the
   * segment was truncated or rewritten since the read began.
   */
  async take(segment: Segment): Promise<T | undefined> {
    if (this.#begun.length > 0 && this.#begun[0]?.segment !== segment) await this.drop();
    while (this.#begun.length < this.#width) {
      const last = this.#begun.at(-1)?.segment;
      const next = last === undefined ? segment : this.#segments.after(last);
      if (next === undefined || next.isCold || !this.#budget.admits("", 1)) break;
      this.#budget.add("", 1);
      const result = this.#read(next).catch(() => undefined);
      this.#begun.push({ segment: next, generation: next.generation, result });
    }
    return this.#takeFirst();
  }

  /** Waits for the reads that were begun, so that none outlives its reader. */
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
