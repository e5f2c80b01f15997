import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "./limits.ts";

/**
 * Calls `work` for consecutive slices of `count` rows, each in its own turn of the event loop. Slices are counted and
 * not timed, so that the simulator stays deterministic.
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
