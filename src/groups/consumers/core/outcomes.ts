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
 * Returns the initial `Outcomes` for a partition that the group starts reading at `cursor`. Clients can see
 * `generation` in dead-letter headers, so it is only a truncated hash of the group's epoch. The epoch itself must stay
 * secret, because it is used to sign lease tokens.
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
