/**
 * Where a job stands in one group. Lookups, duplicates and eviction all derive their answers from these two functions,
 * so they cannot disagree.
 */
import { includes, isCancelledIn, laneKeyOf, NO_KEY, settledOf } from "#groups/consumers/core";
import type { Group, Lane, Source } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";

/**
 * A record is `leased` also while its result waits, and even if it has been deleted meanwhile. It is `lost` if it was
 * deleted or erased while it was queued, and `passed` once the group has finished, skipped or dead-lettered it.
 */
export type Standing = "queued" | "leased" | "cancelled" | "lost" | "passed";

/** A job's record, or one of its dead letters. */
export interface Stored {
  readonly log: PartitionReader;
  readonly offset: number;
}

/** The part of `WaitingResults` that is needed here. */
export interface Results {
  handledTo(lane: Lane): number;
}

export function standingOf(
  source: Source,
  { log, offset }: Stored,
  keyHash: number,
  results: Results,
): Standing {
  if (source.cancelled?.has(offset) === true) return "cancelled";
  if (offset < source.cursor) {
    const lane = laneOf(source, offset, keyHash);
    if (lane === undefined) return "passed";
    if (isCancelledIn(lane, offset)) return "cancelled";
    if (offset < (lane.lease?.to ?? results.handledTo(lane))) return "leased";
  }
  return offset < log.lowestOffset || log.isErased(offset) ? "lost" : "queued";
}

/** A letter that was redriven stands like a record. */
export function standingOfLetter(
  group: Group,
  letter: Stored,
  keyHash: number,
  results: Results,
): Standing | "dead" | "discarded" {
  const { dead, choice } = group;
  const { log, offset } = letter;
  const isGone = offset < log.lowestOffset || log.isErased(offset);
  if (dead.redriveTopicId !== log.topicId || !includes(settledOf(group), offset)) {
    return isGone ? "lost" : "dead";
  }
  if (includes(dead.outcomes.discarded, offset)) return isGone ? "lost" : "discarded";
  if (choice === undefined || includes(choice.redriven, offset)) {
    return standingOf(dead, letter, keyHash, results);
  }
  return dead.cancelled?.has(offset) === true ? "cancelled" : "passed";
}

/** The lane of a record that the cursor has reached, unless the lane has passed it. */
export function laneOf(
  { group, lanes }: Source,
  offset: number,
  keyHash: number,
): Lane | undefined {
  // A dead letter omits a very long key, and then has a lane of its own.
  const lane =
    lanes.get(laneKeyOf(group, offset, keyHash)) ?? lanes.get(laneKeyOf(group, offset, NO_KEY));
  return lane !== undefined && lane.from <= offset ? lane : undefined;
}
