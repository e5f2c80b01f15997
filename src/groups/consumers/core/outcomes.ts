/**
 * A finished record has no state, so its outcome follows by exclusion: its handler has succeeded, unless it has a dead
 * letter or is below `unknownBelow`. Any code that moves past a record in another way must therefore raise that offset.
 */
import { hashNumbers } from "#base";
import * as limits from "./limits.ts";
import { unionOf } from "./ranges.ts";
import type { Outcomes, Ranges } from "./values.ts";

/**
 * The initial outcomes of a source that starts at `cursor`. Dead letters expose the generation, so it must not reveal
 * the epoch.
 */
export function outcomesFrom(cursor: number, epoch: number): Outcomes {
  return {
    unknownBelow: cursor,
    deadBelow: 0,
    generation: hashNumbers([epoch]) % 2 ** 32,
    discarded: [],
  };
}

/** Needs no entry of its own: the mark is stored with the change that skips the records. */
export function markUnknown(outcomes: Outcomes, below: number): void {
  outcomes.unknownBelow = Math.max(outcomes.unknownBelow, below);
}

export function markDiscarded(outcomes: Outcomes, ranges: Ranges): void {
  const all = unionOf(...outcomes.discarded, ...ranges);
  markUnknown(outcomes, all.at(-1 - limits.discardedRangesMax)?.to ?? 0);
  outcomes.discarded = all.slice(-limits.discardedRangesMax);
}
