import { firstIndexWhere } from "#base";
import type { GroupRange } from "#base";

/** A mutable set of offsets. Unlike the functions of `ranges.ts`, it stays cheap with thousands of ranges. */
export class OffsetSet {
  readonly #ranges: GroupRange[];

  constructor(ranges: readonly GroupRange[] = []) {
    this.#ranges = [...ranges];
  }

  get ranges(): readonly GroupRange[] {
    return this.#ranges;
  }

  has(offset: number): boolean {
    return this.skip(offset) > offset;
  }

  /** The first offset at or after `offset` that is not in the set. */
  skip(offset: number): number {
    const range = this.#ranges[this.#firstBeyond(offset)];
    return range !== undefined && range.from <= offset ? range.to : offset;
  }

  /** The part of the set in [`from`, `to`). */
  within(from: number, to: number): readonly GroupRange[] {
    const found: GroupRange[] = [];
    for (let at = this.#firstBeyond(from); from < to && at < this.#ranges.length; at++) {
      const range = this.#ranges[at] as GroupRange;
      if (range.from >= to) break;
      const isWhole = range.from >= from && range.to <= to;
      found.push(
        isWhole ? range : { from: Math.max(range.from, from), to: Math.min(range.to, to) },
      );
    }
    return found;
  }

  add({ from, to }: GroupRange): void {
    const ranges = this.#ranges;
    const first = this.#firstBeyond(from - 1);
    let end = first;
    while ((ranges[end]?.from ?? Infinity) <= to) end += 1;
    ranges.splice(first, end - first, {
      from: Math.min(from, ranges[first]?.from ?? from),
      to: Math.max(to, ranges[end - 1]?.to ?? to),
    });
  }

  #firstBeyond(offset: number): number {
    const ranges = this.#ranges;
    return firstIndexWhere(ranges.length, (at) => (ranges[at] as GroupRange).to > offset);
  }
}
