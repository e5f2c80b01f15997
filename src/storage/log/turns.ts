import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "./limits.ts";

/**
 * Splits the range from 0 to `count` into slices, and calls `work` for one slice per event loop iteration. Slices have
 * a fixed size instead of a time budget, so that the simulator stays deterministic.
 */
export async function inSlices(
  count: number,
  work: (from: number, to: number) => void,
): Promise<void> {
  let from = 0;
  do {
    if (from > 0) await nextTurn();
    const to = Math.min(count, from + limits.rowsPerSlice);
    work(from, to);
    from = to;
  } while (from < count);
}
