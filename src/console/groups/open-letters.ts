import type { GroupRange } from "#base";

/**
 * One page of the dead letters that are neither redriven nor discarded: skips the newest `skipped` offsets, and returns
 * the next `count` as ranges. `settled` is in ascending order, and so is the result.
 */
export function openRanges(
  stored: GroupRange,
  settled: readonly GroupRange[],
  skipped: number,
  count: number,
): GroupRange[] {
  const ranges: GroupRange[] = [];
  let newer = 0;
  for (let at = settled.length; at >= 0; at--) {
    const start = Math.max(stored.from, settled[at - 1]?.to ?? 0);
    const end = Math.min(stored.to, settled[at]?.from ?? Infinity);
    const from = Math.max(start, end + newer - skipped - count);
    const to = Math.min(end, end + newer - skipped);
    if (from < to) ranges.unshift({ from, to });
    newer += Math.max(0, end - start);
  }
  return ranges;
}
