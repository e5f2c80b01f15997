/** The life of a lane: it opens, gets records, finishes them, and closes. */
import { Deque, firstIndexWhere } from "#base";
import type { GroupRange } from "#base";

import * as limits from "./limits.ts";
import { unlink } from "./list.ts";

import { clearProgress } from "./progress.ts";

import { isRetry, makeReady, unpark } from "./ready.ts";
import { holeAt, NO_KEY } from "./records.ts";
import type { Hole, SourceRecords } from "./records.ts";
import { releaseIds } from "./running-ids.ts";
import { Lane } from "./state.ts";
import type { Group, Source } from "./state.ts";
import { addSpan } from "./spans.ts";
import { releaseFollowers, schedule } from "./table/indexes.ts";
import { copyOf } from "./table/queries.ts";
import { NO_ROW } from "./table/rows.ts";
import { end, type EndedState, endIfQueued, endQueued, hold, rowFor } from "./table/transitions.ts";

/** Bounds the spans that `forgetRange` stores in one entry. Only a range of deleted records can have more. */
export const SPARED_RANGES_MAX = 2_048;

/** The key of the lane to which a record belongs. */
export function laneKeyOf({ order }: Group, offset: number, hash: number): number {
  if (order === "partition") return 0;
  return order === "none" || hash === NO_KEY ? -1 - offset : hash;
}

/**
 * Whether no record in [`from`, `to`) whose key hashes to `hash` is ahead of the cursor or in the lane of its key. The
 * job may still be held. Returns false if `source` is undefined.
 */
export function hasFinished(
  source: Source | undefined,
  { from, to }: { readonly from: number; readonly to: number },
  hash: number,
): boolean {
  if (source !== undefined && source.hidden.skip(from) >= to) return true;
  if (source === undefined || source.cursor < to) return false;
  const key = laneKeyOf(source.group, from, hash);
  const own = source.lanes.get(key);
  if (own !== undefined && to === from + 1 && isCancelledIn(own, from)) return true;
  if (key >= 0 || to === from + 1) return (own?.from ?? to) >= to;
  return [...source.lanes.values()].every((lane) => lane.from < from || lane.from >= to);
}

/** Returns an offset below which the group needs none of the source's records, by the stored state. */
export function lowestOf(source: Source): number {
  const { group } = source;
  if (source === group.dead) return Math.min(source.held.next(0), group.wanted.next(0));
  return Math.min(lowestInLanes(source), firstUncopied(source));
}

/** Like `lowestOf` for a partition, but without the held jobs. */
export function lowestInLanes({ cursor, lanes, hidden }: Source): number {
  let lowest = hidden.skip(cursor);
  for (const { count, from, storedFrom = from, isHeld } of lanes.values()) {
    if (count > 0 && !isHeld) lowest = Math.min(lowest, storedFrom);
  }
  return lowest;
}

/** The offset of the partition's first held job that has no copy, or Infinity. */
export function firstUncopied(source: Source): number {
  let first = Infinity;
  source.held.visit(source.copiedBelow, (offset, row) => {
    if (copyOf(source.group, row) < 0) first = offset;
    else source.copiedBelow = offset + 1;
    return first === Infinity;
  });
  return first;
}

/** The number of the lane's offsets in memory that are below `to`. */
export function knownBelow({ hasHead, from, later }: Lane, to: number): number {
  if (!hasHead || from >= to) return 0;
  return 1 + firstIndexWhere(later?.length ?? 0, (at) => (later?.at(at) as number) >= to);
}

/** The lane's offset with this index among those in memory. */
export function knownAt({ from, later }: Lane, at: number): number {
  return at === 0 ? from : (later?.at(at - 1) as number);
}

/** Whether a record with the lane's key has left the lane without a cancelled range. See `LaneValue.cancelledTo`. */
export function isCancelledIn(lane: Lane, offset: number): boolean {
  if (offset < lane.from || offset >= lane.cancelledTo) return false;
  return knownBelow(lane, offset + 1) === knownBelow(lane, offset);
}

export function hasCapacityForLane({ laneCount, heldLaneCount, context, owner }: Group): boolean {
  const count = laneCount - heldLaneCount;
  if (count < limits.groupLanesMin) return true;
  return count < context.limits.groupLanesMax && context.lanes.admits(owner, 1);
}

/**
 * Creates a lane that contains the record at `offset`. Does not add it to any of the group's lists, such as `ready`.
 */
export function openLane(source: Source, key: number, offset: number): Lane {
  const { group } = source;
  const lane = new Lane(source, key, offset);
  source.lanes.set(key, lane);
  source.pending += 1;
  group.laneCount += 1;
  group.context.lanes.add(group.owner, 1);
  return lane;
}

/** Removes a lane that has no lease. If it has a held job, that job waits in its row again. */
export function dropLane(lane: Lane): void {
  const { source } = lane;
  const { group } = source;
  const { context } = group;
  unlink(lane);
  unpark(group, lane.turnKey);
  releaseIds(lane);
  context.timers.delete(lane);
  context.offsetsKept -= lane.later?.length ?? 0;
  context.lanes.add(group.owner, -1);
  group.laneCount -= 1;
  source.pending -= lane.count;
  source.behind.delete(lane);
  source.lanes.delete(lane.key);
  releaseFollowers(lane, Infinity);
  if (!lane.isHeld) return;
  source.heldLaneCount -= 1;
  group.heldLaneCount -= 1;
  if (lane.row !== NO_ROW) schedule(group, lane.row);
  if (group.dueSources.size > 0) group.wake();
}

export function isOpen(lane: Lane): boolean {
  return lane.source.lanes.get(lane.key) === lane;
}

/** Appends the record that the source's cursor has just reached to `lane`, the existing lane for the record's key. */
export function addRecord(lane: Lane, offset: number): void {
  const { source } = lane;
  if (lane.known === lane.count && !remember(lane, offset)) {
    lane.scanFrom = offset;
    source.behind.add(lane);
  }
  lane.count += 1;
  source.pending += 1;
  if (lane.changedBytes === 0) source.group.context.changes.lane(lane);
}

/** Caches the offset of the lane's next record. Returns false if a limit on cached offsets is reached. */
export function remember(lane: Lane, offset: number): boolean {
  if (!lane.hasHead) {
    lane.from = offset;
    lane.hasHead = true;
    return true;
  }
  const { context } = lane.source.group;
  if (
    lane.known >= context.limits.laneOffsetsMax ||
    context.offsetsKept >= limits.lanesOffsetsMax
  ) {
    return false;
  }
  keepOffset(lane, offset);
  return true;
}

export function keepOffset(lane: Lane, offset: number): void {
  (lane.later ??= new Deque()).push(offset);
  lane.source.group.context.offsetsKept += 1;
}

/** The lane's first record leaves it, and waits in its row until `atMs`. Call `requeue` afterwards. */
export function holdHead(lane: Lane, state: "retrying" | "postponed", atMs: number): void {
  hold(lane, state, atMs);
  leaveLane(lane);
}

/** Like `holdHead`, for a row that is already held. */
export function leaveLane(lane: Lane): void {
  const { source, from } = lane;
  // The late result of an expired run would otherwise finish the later records before this one.
  lane.endedSerial = source.group.context.serial - 1;
  source.copiedBelow = Math.min(source.copiedBelow, from);
  finish(lane, from + 1, "held");
}

const ENDED_STATES = { done: "finished", skipped: "deleted", cancelled: "cancelled" } as const;

/**
 * Takes the records below `to` out of the lane, and ends their rows. `to` must be greater than `lane.from`. For `dead`
 * and `held`, the row has already changed. Call `requeue` afterwards.
 */
export function finish(
  lane: Lane,
  to: number,
  outcome: "done" | "dead" | "skipped" | "cancelled" | "held",
): void {
  const { totals } = lane.source.group;
  const cancelledBefore = totals.cancelled;
  if (outcome !== "dead" && outcome !== "held") endRows(lane, to, ENDED_STATES[outcome]);
  const { source, from, isRange } = lane;
  const { group } = source;
  const { context } = group;
  const count = isRange
    ? recordsBelow(lane, to, outcome === "done" ? 0 : 1)
    : 1 + forgetBelow(lane, to);
  lane.count -= count;
  source.pending -= count;
  if (isRange) {
    lane.from = source.cancelled.skip(to);
    lane.hasHead = lane.count > 0;
  } else {
    const next = lane.later?.shift();
    lane.from = next ?? to;
    lane.hasHead = next !== undefined;
    if (next !== undefined) context.offsetsKept -= 1;
  }
  lane.sinceMs = lane.from < lane.leasedTo ? context.wallMs : 0;
  lane.failures = lane.expiries = lane.expiredProbes = 0;
  lane.isDoomed = false;
  clearProgress(lane, to);
  lane.runsSinceMs = context.nowMs;
  group.slow.delete(lane);
  if (!lane.isSuspect) lane.suspectTo = 0;
  context.changes.lane(lane);
  if (outcome === "cancelled" || outcome === "held") return;
  if (outcome === "done") {
    group.countEnded("finished", Math.max(0, count - (totals.cancelled - cancelledBefore)));
  }
  if (outcome === "dead") source.deadBelow = Math.max(source.deadBelow, to);
  if (outcome !== "skipped") {
    context.changes.reportOf(group)[outcome] += outcome === "dead" ? 1 : count;
  } else if (lane.isHeld) {
    countSkipped(source, count, from);
  } else {
    skipRange(source, count, { from, to });
  }
}

function endRows(lane: Lane, to: number, state: EndedState): void {
  const { source, from, row } = lane;
  const { group } = source;
  lane.row = NO_ROW;
  if (row !== NO_ROW) end(group, row, state, lane.attempts);
  // A queue reports the times of every job.
  const needsRows = group.isQueue && state === "finished";
  if (lane.isHeld || (source.rows.size === 0 && !needsRows)) return;
  let { attempts } = lane;
  for (const at of [from, ...(lane.laterBelow(to) ?? [])]) {
    if (needsRows && !source.forgotten.has(at)) rowFor(lane, at);
    endIfQueued(group, source.rows.get(at) ?? NO_ROW, state, attempts);
    attempts = { startedMs: at + 1 < lane.leasedTo ? lane.sinceMs : 0, count: 1 };
  }
  if (group.order === "partition") endQueued(source, from + 1, to, state, attempts);
}

/** Removes the lane's cached offsets below `to`, and returns how many were removed. */
function forgetBelow({ later, source }: Lane, to: number): number {
  let count = 0;
  for (; (later?.peek() ?? to) < to; count++) later?.shift();
  source.group.context.offsetsKept -= count;
  return count;
}

/**
 * Estimates how many of the lane's records are below `to`. Only for `order: "partition"`, where a lane spans all
 * offsets from `from` to the cursor and does not track which offsets hold a record. The result is exact if `to` is at
 * or beyond the cursor.
 */
function recordsBelow({ from, count, source }: Lane, to: number, least: number): number {
  if (to >= source.cursor) return count;
  const above = source.cursor - to - source.cancelled.sizeIn(to, source.cursor);
  if (above === 0) return count;
  const below = to - from - source.cancelled.sizeIn(from, to);
  const estimate = Math.floor((count * below) / (below + above));
  return Math.min(count - 1, Math.max(least, estimate));
}

/** Advances a lane past a range of missing records. Only for `order: "partition"`. Call `requeue` afterwards. */
export function passHole(lane: Lane, { to, isGap }: Hole): void {
  const { cursor, group, cancelled } = lane.source;
  // A lane ends with a record, so a gap there normally means that one was lost. It may also have been cancelled.
  if (isGap && to >= cursor && !isWaiting(lane) && cancelled.has(cursor - 1)) {
    finish(lane, cursor, "cancelled");
    return;
  }
  // If the lane has failures, its first offset held a real record, even if that offset is now a gap. Finish that record
  // as skipped, which resets the failure counts. Otherwise the next record would inherit them.
  if (!isGap || to >= cursor || lane.failures + lane.expiredProbes > 0) {
    finish(lane, Math.min(to, cursor), "skipped");
    return;
  }
  lane.source.suspects.add({ from: lane.from, to });
  lane.from = to;
  group.context.changes.lane(lane);
}

/** Skips the lane's first record because it is no longer in the log. */
export function skipHead(lane: Lane, records: SourceRecords): void {
  if (lane.isRange) passHole(lane, holeAt(records, lane.from, "front"));
  else finish(lane, lane.from + 1, "skipped");
  requeue(lane);
}

/** Whether the lane's first record runs again, is to be dead-lettered, or has outputs that wait for room. */
export function isWaiting(lane: Lane): boolean {
  return isRetry(lane) || lane.isDoomed || lane.list === lane.source.group.deferred;
}

/**
 * Notes that records in the range were deleted or erased before the group had finished them. Diverted jobs look like
 * gaps, so the range can include some. Their rows decide their outcomes.
 */
export function forgetRange(source: Source, range: GroupRange): void {
  let { from } = range;
  for (const diverted of source.diverted.within(from, range.to, SPARED_RANGES_MAX)) {
    addSpan(source, "forgotten", { from, to: diverted.from });
    from = diverted.to;
  }
  addSpan(source, "forgotten", { from, to: range.to });
  if (source.rows.size > 0) source.suspects.add(range);
}

/** Forgets a range that had `count` unfinished records. With `order: "partition"`, that is an estimate. */
export function skipRange(source: Source, count: number, range: GroupRange): void {
  forgetRange(source, range);
  countSkipped(source, count, range.from);
}

/** Adds `count` to the counters of skipped records. `from` is the offset of the first. */
export function countSkipped(source: Source, count: number, from: number): void {
  if (count === 0) return;
  source.group.lastSkip = { source, offset: from };
  const { changes } = source.group.context;
  source.skipped += count;
  changes.source(source);
  changes.reportOf(source.group).skipped += count;
}

/** Moves a lane to the list that matches its state, or closes it if it is empty. Ignores a leased lane. */
export function requeue(lane: Lane): void {
  if (lane.lease !== undefined) return;
  const { group } = lane.source;
  const { context } = group;
  group.wake();
  if (lane.count === 0) {
    dropLane(lane);
    context.changes.lane(lane);
    return;
  }
  unlink(lane);
  unpark(group, lane.turnKey);
  releaseIds(lane);
  context.timers.delete(lane);
  releaseFollowers(lane, lane.from);

  if (!lane.hasHead) group.starved.push(lane);
  else if (lane.isDoomed) group.doomed.push(lane);
  else makeReady(lane);
}
