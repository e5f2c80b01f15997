/** Sets of offsets. */
import { firstIndexWhere } from "#base";
import type { GroupRange } from "#base";
import type { Ranges } from "./values.ts";

/** Merges ranges into a sorted list without overlaps. The input may be unsorted and may contain empty ranges. */
export function unionOf(...ranges: GroupRange[]): Ranges {
  return merged(ranges);
}

function merged(ranges: GroupRange[]): Ranges {
  const union: { from: number; to: number }[] = [];
  for (const { from, to } of ranges.sort((one, other) => one.from - other.from)) {
    const last = union.at(-1);
    if (last !== undefined && from <= last.to) last.to = Math.max(last.to, to);
    else if (from < to) union.push({ from, to });
  }
  return union;
}

export function within(ranges: Ranges, from: number, to: number): Ranges {
  return ranges
    .map((each) => ({ from: Math.max(each.from, from), to: Math.min(each.to, to) }))
    .filter((each) => each.from < each.to);
}

export function without(ranges: Ranges, removed: Ranges): Ranges {
  return complementOf(merged(complementOf(ranges).concat(removed)));
}

export function includes(ranges: Ranges, offset: number): boolean {
  const at = firstIndexWhere(ranges.length, (each) => (ranges[each]?.to ?? 0) > offset);
  return (ranges[at]?.from ?? Infinity) <= offset;
}

export function sizeOf(ranges: Ranges): number {
  return ranges.reduce((size, { from, to }) => size + to - from, 0);
}

export function rangeOf(offset: number): GroupRange {
  return { from: offset, to: offset + 1 };
}

function complementOf(ranges: Ranges): Ranges {
  return [0, ...ranges.map(({ to }) => to)]
    .map((from, at) => ({ from, to: ranges[at]?.from ?? Infinity }))
    .filter(({ from, to }) => from < to);
}
