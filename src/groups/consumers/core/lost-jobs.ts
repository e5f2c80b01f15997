/**
 * Ends the jobs whose record or dead letter is gone, and forgets erased ones. Nothing tells a row that retention,
 * compaction or an erasure has removed its record, so the rows in `Source.suspects` are checked against the log.
 */
import { close } from "./held-jobs.ts";
import { countSkipped, hasFinished, laneKeyOf } from "./lanes.ts";
import { rangeOf } from "./ranges.ts";
import type { Budget } from "./records.ts";
import type { Group, Lane, Source } from "./state.ts";
import { copyOf, laneOfRow, offsetOf, sourceOf } from "./table/queries.ts";
import { HAS_NAME, IS_CANCELLING, isHeld, KEY_HASH } from "./table/rows.ts";
import { anonymize, end, evict, storeError } from "./table/transitions.ts";

/** What the log says about a source's records. */
export interface Removals {
  readonly lowest: number;
  isErased(offset: number): boolean;
  /** Whether compaction has removed the record. Undefined until it has been read. */
  isCompactedAway?(offset: number): boolean | undefined;
}

/** Whether a handler may be running the record, or its result or dead letter waits to be written. */
function isActive(lane: Lane | undefined, offset: number): boolean {
  if (lane === undefined || offset < lane.from) return false;
  if (lane.isDoomed || lane.list === lane.source.group.deferred) return offset < lane.leasedTo;
  return offset < (lane.lease?.to ?? 0);
}

/** Like `isActive`, for an unfinished row. */
export function isRunning(group: Group, row: number): boolean {
  if (group.rows.stateOf(row) === "delayed") return false;
  const offset = offsetOf(group, row);
  if (isHeld(group.rows.stateOf(row))) return isActive(laneOfRow(group, row), offset);
  const key = laneKeyOf(group, offset, group.rows.get(row, KEY_HASH));
  return isActive(sourceOf(group, row).lanes.get(key), offset);
}

/** Whether the unfinished job in an appended row can never run. `removals` are those of `sourceOf` the row. */
export function isLost(group: Group, row: number, removals: Removals): boolean {
  const { rows } = group;
  const source = sourceOf(group, row);
  const offset = offsetOf(group, row);
  if (offset < 0) return false;
  const isGone = removals.isErased(offset) || (offset < removals.lowest && copyOf(group, row) < 0);
  if (isGone || isHeld(rows.stateOf(row))) return isGone && !isRunning(group, row);
  const keyHash = rows.get(row, KEY_HASH);
  // The group has passed the offset without finding a record. Only a named row is sure to have the hash of its key.
  return (
    !group.isStandby && rows.has(row, HAS_NAME) && hasFinished(source, rangeOf(offset), keyHash)
  );
}

/** Checks the rows in the source's suspect ranges. Returns false if some remain. */
export function checkSuspects(source: Source, removals: Removals, budget: Budget): boolean {
  const { suspects, group } = source;
  let offset = suspects.next(0);
  for (; offset < Infinity; offset = suspects.next(offset + 1)) {
    if (--budget.steps < 0 || !group.context.changes.hasCapacity) break;
    const next = source.rows.next(offset);
    if (next > offset) offset = next - 1;
    else if (!check(source, offset, removals)) break;
  }
  suspects.delete({ from: 0, to: offset });
  return offset === Infinity;
}

/** Returns false if the record must be read first. */
function check(source: Source, offset: number, removals: Removals): boolean {
  const { group } = source;
  const { rows } = group;
  const row = source.rows.get(offset) as number;
  const state = rows.stateOf(row);
  const isErased = removals.isErased(offset);
  if (source === group.dead && state === "dead") {
    if (isErased || offset < removals.lowest) end(group, row, "discarded");
    return true;
  }
  if (state === "queued" && isLost(group, row, removals)) end(group, row, "deleted");
  if (isHeld(state)) {
    const lane = laneOfRow(group, row);
    const runsFromHere = source === sourceOf(group, row);
    let isGone = isErased || (runsFromHere && isLost(group, row, removals));
    if (!isGone && runsFromHere && removals.isCompactedAway !== undefined) {
      const isCompactedAway = removals.isCompactedAway(offset);
      if (isCompactedAway === undefined) return false;
      isGone = isCompactedAway;
    }
    if (!isGone) return true;
    // `GoneHeads` checks the job again when its attempt is over.
    if (isRunning(group, row)) {
      if (isErased) storeError(group, row, -1);
      if (isErased && source !== group.dead && rows.has(row, HAS_NAME)) anonymize(group, row);
      return true;
    }
    if (lane !== undefined) close(lane);
    countSkipped(sourceOf(group, row), 1, offsetOf(group, row));
    end(group, row, "deleted");
  }
  if (!isErased || source === group.dead) return true;
  // Without its row, a cancelled job would finish.
  if (!rows.has(row, IS_CANCELLING)) evict(group, row);
  else if (rows.has(row, HAS_NAME)) anonymize(group, row);
  return true;
}
