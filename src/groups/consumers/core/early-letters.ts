/** Keeps the lanes of redriven dead letters that are not due yet. See `redrive-marks.ts`. */
import { List } from "./list.ts";
import { includes } from "./ranges.ts";
import { makeReady } from "./ready.ts";
import { releaseIds } from "./running-ids.ts";
import type { EarlyLetters, Group, Lane } from "./state.ts";
import type { RedriveMark } from "./values.ts";

export type IsReached = (mark: RedriveMark) => boolean;

/** The mark of the redriven letter at `offset`. A letter without one is due. */
export function markOf({ marks }: Group, offset: number): RedriveMark | undefined {
  return marks.findLast(({ letters }) => includes(letters, offset));
}

/** Whether the lane's first record has never been leased. */
export function isUnstarted({ from, leasedTo }: Lane): boolean {
  return from >= leasedTo;
}

/** Moves the lane to `early` and returns true if its first record is a letter that is not due. */
export function keepIfEarly(early: EarlyLetters, lane: Lane, isReached: IsReached): boolean {
  const { group } = lane.source;
  if (lane.source !== group.dead || !isUnstarted(lane)) return false;
  const mark = markOf(group, lane.from);
  if (mark === undefined || isReached(mark)) return false;
  const list = early.get(mark) ?? new List<Lane>();
  early.set(mark, list);
  list.push(lane);
  releaseIds(lane);
  return true;
}

export function hasDueLetters(early: EarlyLetters, isReached: IsReached): boolean {
  return [...early].some(([mark, { first }]) => first !== undefined && isReached(mark));
}

/** Makes the lanes ready that have become due. Returns whether there were any. */
export function wakeDueLetters(early: EarlyLetters, isReached: IsReached): boolean {
  let hasWoken = false;
  for (const [mark, list] of early) {
    if (list.first !== undefined && !isReached(mark)) continue;
    early.delete(mark);
    hasWoken ||= list.first !== undefined;
    while (list.first !== undefined) makeReady(list.first);
  }
  return hasWoken;
}
