import type { GroupRange } from "#base";
import { OffsetMap } from "./offset-map.ts";

/** A mutable set of offsets. Unlike the functions of `ranges.ts`, it stays cheap with millions of ranges. */
export class OffsetSet {
  /** Maps the end of each range to its start. */
  readonly #starts = new OffsetMap();

  constructor(ranges: readonly GroupRange[] = []) {
    for (const range of ranges) this.add(range);
  }

  get rangeCount(): number {
    return this.#starts.size;
  }

  /** The offset after the highest one in the set, or 0. */
  get end(): number {
    return Math.max(0, this.#starts.last);
  }

  has(offset: number): boolean {
    return this.next(offset) === offset;
  }

  /** The first offset at or after `offset` that is in the set, or Infinity. */
  next(offset: number): number {
    if (this.#starts.size === 0) return Infinity;
    return Math.max(offset, this.#starts.get(this.#starts.next(offset + 1)) ?? Infinity);
  }

  /** The first offset at or after `offset` that is not in the set. */
  skip(offset: number): number {
    return this.has(offset) ? this.#starts.next(offset + 1) : offset;
  }

  /** The start of the range that has this offset. */
  startOf(offset: number): number {
    return this.#starts.get(this.#starts.next(offset + 1)) ?? offset;
  }

  /** The first `countMax` ranges of the set in [`from`, `to`). */
  within(from = 0, to: number = Infinity, countMax: number = Infinity): GroupRange[] {
    const found: GroupRange[] = [];
    if (from >= to) return found;
    this.#starts.visit(from + 1, (end, start) => {
      if (start >= to) return false;
      return found.push({ from: Math.max(start, from), to: Math.min(end, to) }) < countMax;
    });
    return found;
  }

  /** The number of offsets in [`from`, `to`). */
  sizeIn(from: number, to: number): number {
    return this.#starts.size === 0 || from >= to ? 0 : this.#sizeBelow(to) - this.#sizeBelow(from);
  }

  add({ from, to }: GroupRange): void {
    if (from >= to) return;
    const start = this.#starts.get(this.#starts.next(from)) ?? from;
    const end = this.skip(to);
    this.delete({ from: Math.min(start, from), to: end });
    this.#starts.set(end, Math.min(start, from));
  }

  delete({ from, to }: GroupRange): void {
    const starts = this.#starts;
    for (let end = starts.next(from + 1); from < to && end < Infinity; end = starts.next(end + 1)) {
      const start = starts.get(end) as number;
      if (start >= to) return;
      if (end > to) starts.set(end, to);
      else starts.delete(end);
      if (start < from) starts.set(from, start);
    }
  }

  #sizeBelow(to: number): number {
    const start = this.#starts.get(this.#starts.next(to)) ?? to;
    return this.#starts.differenceBelow(to) + (start < to ? to - start : 0);
  }
}
