/**
 * Nothing is stored per finished record, so its outcome is inferred: the record succeeded, unless it has a dead letter
 * or its offset is below `unknownBelow`. Any code that skips a record must therefore raise `unknownBelow`. Otherwise
 * the record would be reported as successful.
 */
import { hashNumbers } from "#base";
import * as limits from "./limits.ts";
import { unionOf } from "./ranges.ts";
import type { Outcomes, Ranges } from "./values.ts";

/**
 * Returns the initial outcomes of a source that starts at `cursor`. The generation is a truncated hash of the epoch:
 * clients can read it in dead-letter headers, and must not learn the epoch, which signs lease tokens.
 */
export function outcomesFrom(cursor: number, epoch: number): Outcomes {
  return {
    unknownBelow: cursor,
    deadBelow: 0,
    generation: hashNumbers([epoch]) % 2 ** 32,
    discarded: [],
  };
}

/**
 * Notes that records below the given offset may have been skipped, so they must not be reported as successful. This
 * triggers no write: the new value is stored along with the change that skips the records.
 */
export function markUnknown(outcomes: Outcomes, below: number): void {
  outcomes.unknownBelow = Math.max(outcomes.unknownBelow, below);
}

export function markDiscarded(outcomes: Outcomes, ranges: Ranges): void {
  const all = unionOf(...outcomes.discarded, ...ranges);
  markUnknown(outcomes, all.at(-1 - limits.discardedRangesMax)?.to ?? 0);
  outcomes.discarded = all.slice(-limits.discardedRangesMax);
}
