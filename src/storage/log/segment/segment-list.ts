import { assert, firstIndexWhere } from "#base";
import { memoryPlan } from "#memory";
import type { Segment } from "./segment.ts";

/** An optimistic lock on the segments that a task has read. `holds()` returns false once any of them has changed. */
export interface Expectation {
  readonly holds: () => boolean;
}

/**
 * The segments of a log in order, and the cache of their indexes. Invariants: there is at least one
 * segment; each starts where the previous one ends; only the last one, the active segment, is
 * written to.
 */
export class SegmentList {
  #segments: readonly Segment[];
  /** Segments with indexes in memory, least recently used first. */
  #indexed = new Set<Segment>();

  constructor(segments: readonly Segment[]) {
    assert(segments.length > 0, "a log has at least one segment");
    this.#segments = [...segments];
  }

  /** The array never changes, so callers can keep it across an edit. */
  get all(): readonly Segment[] {
    return this.#segments;
  }

  /** All segments except the active one. */
  get sealed(): readonly Segment[] {
    return this.#segments.slice(0, -1);
  }

  get first(): Segment {
    return this.#segments[0] as Segment;
  }

  get active(): Segment {
    return this.#segments[this.#segments.length - 1] as Segment;
  }

  get hasCold(): boolean {
    return this.#segments.some(({ isCold }) => isCold);
  }

  has(segment: Segment): boolean {
    return this.forIndex(segment.firstIndex) === segment;
  }

  /**
   * Returns a condition that is true as long as these segments are in the list, with their files and `head` unchanged.
   */
  expect(segments: readonly Segment[]): Expectation {
    const generations = segments.map(({ generation }) => generation);
    const isUnchanged = (segment: Segment, at: number): boolean =>
      segment.generation === generations[at] && this.has(segment);
    return { holds: () => segments.every(isUnchanged) };
  }

  /** The segment that contains the offset, or would contain it. */
  forOffset(offset: number): Segment | undefined {
    return this.#lastWhere((segment) => segment.head.nextOffset <= offset);
  }

  forIndex(index: number): Segment | undefined {
    return this.#lastWhere((segment) => segment.firstIndex <= index);
  }

  /**
   * The segment from which to search for the first entry appended at or after a time. Not a binary
   * search, because timestamps decrease after the correction of a clock that was years ahead.
   */
  forTime(timestampMs: number): Segment {
    const isBefore = ({ head }: Segment): boolean => head.appendedAt < timestampMs;
    return this.#segments.findLast(isBefore) ?? this.first;
  }

  /** The next segment. Throws `SegmentChanged` if an edit has removed this one. */
  after(segment: Segment): Segment | undefined {
    segment.throwIfRemoved();
    return this.#segments[this.#segments.indexOf(segment) + 1];
  }

  /**
   * Whether entries of a segment may have been replaced by skip entries. The remaining entries are then an incomplete
   * history, and must not be appended to a log or replayed. For a cold segment, the archive can drop entries by merging
   * packs, which this server detects only when it reads them.
   */
  isSparse(segment: Segment): boolean {
    const next = this.forIndex(segment.end.index);
    return segment.hasSparsePack || (next !== segment && next?.head.followsSparse === true);
  }

  /** This segment and all later ones. */
  from(segment: Segment): readonly Segment[] {
    return this.#segments.slice(this.#segments.indexOf(segment));
  }

  /** The only method that modifies the list. Only `SegmentEditor` calls it, and `Swap` describes the arguments. */
  replace(inputs: readonly Segment[], outputs: readonly Segment[]): void {
    const old = this.#segments;
    const start = inputs[0] === undefined ? old.length : old.indexOf(inputs[0]);
    assert(
      inputs.every((each, at) => old[start + at] === each),
      "the inputs of a swap are consecutive segments of the log",
    );
    const next = old.slice(0, start).concat(outputs, old.slice(start + inputs.length));
    const isLinked = next.every(
      (each, at) => at === 0 || each.firstIndex === next[at - 1]?.end.index,
    );
    assert(next.length > 0 && isLinked, "each segment starts where the previous one ends");
    this.#segments = next;
    for (const segment of inputs) this.#indexed.delete(segment);
  }

  /** Marks a segment's indexes as used, and drops the least recently used ones beyond the limit. */
  markIndexesUsed(segment: Segment): void {
    this.#indexed.delete(segment);
    this.#indexed.add(segment);
    let bytes = 0;
    for (const each of this.#indexed) bytes += each.indexMemoryBytes;
    for (const each of this.#indexed) {
      if (bytes <= memoryPlan().indexCacheBytes) return;
      if (each === this.active || each === segment) continue;
      bytes -= each.indexMemoryBytes;
      each.dropIndexes();
      this.#indexed.delete(each);
    }
  }

  #lastWhere(holds: (segment: Segment) => boolean): Segment | undefined {
    const all = this.#segments;
    return all[firstIndexWhere(all.length, (at) => !holds(all[at] as Segment)) - 1];
  }
}
