import { assert, firstIndexWhere } from "#base";
import { indexCacheBytesMax } from "../limits.ts";
import type { Segment } from "./segment.ts";

/**
 * The segments of a log in order, and the cache of their indexes. Invariants: there is at least one
 * segment; each starts where the previous one ends; only the last one, the active segment, is
 * written to.
 */
export class SegmentList {
  #segments: Segment[];
  /** Segments with indexes in memory, least recently used first. */
  #indexed = new Set<Segment>();

  constructor(segments: readonly Segment[]) {
    assert(segments.length > 0, "a log has at least one segment");
    this.#segments = [...segments];
  }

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

  /** The next segment; the first one if retention has removed this one. Throws `SegmentReplaced`. */
  after(segment: Segment): Segment | undefined {
    segment.refuseIfReplaced();
    return this.#segments[this.#segments.indexOf(segment) + 1];
  }

  /**
   * Whether a segment can lack entries, so that those which it has must not be appended or replayed. For a cold
   * one, only a read shows that the archive has merged it.
   */
  isSparse(segment: Segment): boolean {
    const next = this.forIndex(segment.end.index);
    return segment.hasSparsePack || (next !== segment && next?.head.followsSparse === true);
  }

  push(segment: Segment): void {
    assert(
      segment.firstIndex === this.active.end.index,
      "a segment starts where the previous one ends",
    );
    this.#segments.push(segment);
  }

  removeFirst(): void {
    assert(this.#segments.length > 1, "the active segment is never removed");
    this.#forget(this.#segments.splice(0, 1));
  }

  /** Undoes `removeFirst`. */
  restoreFirst(segment: Segment): void {
    assert(segment.end.index === this.first.firstIndex, "a segment ends where the next one starts");
    this.#segments.unshift(segment);
  }

  /** Removes all segments after `segment` from the list. */
  takeAfter(segment: Segment): Segment[] {
    return this.#forget(this.#segments.splice(this.#segments.indexOf(segment) + 1));
  }

  /** Replaces consecutive segments. The list is a new array then, so positions in the former one stay valid. */
  replaceRange(old: readonly Segment[], segments: readonly Segment[]): void {
    const at = this.#segments.indexOf(old[0] as Segment);
    assert(
      at >= 0 && this.#segments[at + old.length - 1] === old.at(-1),
      "the log has the segments",
    );
    this.#segments = this.#segments.toSpliced(at, old.length, ...segments);
    this.#forget([...old]);
  }

  /** Replaces the first segment by one with the same end. */
  replaceFirst(segment: Segment): void {
    this.#forget(this.#segments.splice(0, 1, segment));
  }

  replaceAll(segments: Segment[]): Segment[] {
    const old = this.#segments;
    this.#segments = segments;
    return this.#forget(old);
  }

  /** Marks a segment's indexes as used, and drops the least recently used ones beyond the limit. */
  markIndexesUsed(segment: Segment): void {
    this.#indexed.delete(segment);
    this.#indexed.add(segment);
    let bytes = 0;
    for (const each of this.#indexed) bytes += each.indexMemoryBytes;
    for (const each of this.#indexed) {
      if (bytes <= indexCacheBytesMax) return;
      if (each === this.active || each === segment) continue;
      bytes -= each.indexMemoryBytes;
      each.dropIndexes();
      this.#indexed.delete(each);
    }
  }

  #forget(segments: Segment[]): Segment[] {
    for (const segment of segments) this.#indexed.delete(segment);
    return segments;
  }

  #lastWhere(holds: (segment: Segment) => boolean): Segment | undefined {
    const all = this.#segments;
    return all[firstIndexWhere(all.length, (at) => !holds(all[at] as Segment)) - 1];
  }
}
