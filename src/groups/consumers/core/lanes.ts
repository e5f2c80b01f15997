/** The life of a lane: it opens, gets records, finishes them, and closes. */
import { Deque, firstIndexWhere } from "#base";
import type { GroupRange } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "./limits.ts";
import { unlink } from "./list.ts";
import { markUnknown } from "./outcomes.ts";
import { clearProgress } from "./progress.ts";
import { sizeOf } from "./ranges.ts";
import { makeReady } from "./ready.ts";
import { holeAt, NO_KEY } from "./records.ts";
import type { Hole, SourceRecords } from "./records.ts";
import { releaseIds } from "./running-ids.ts";
import { Lane } from "./state.ts";
import type { Group, Source } from "./state.ts";

/** The key of the lane to which a record belongs. */
export function laneKeyOf({ order }: Group, offset: number, hash: number): number {
  if (order === "partition") return 0;
  return order === "none" || hash === NO_KEY ? -1 - offset : hash;
}

/**
 * Whether the group has finished or cancelled every record in [`from`, `to`) whose key hashes to `hash`. Returns false
 * if `source` is undefined.
 */
export function hasFinished(
  source: Source | undefined,
  { from, to }: { readonly from: number; readonly to: number },
  hash: number,
): boolean {
  if (source?.cancelled !== undefined && source.cancelled.skip(from) >= to) return true;
  if (source === undefined || source.cursor < to) return false;
  const key = laneKeyOf(source.group, from, hash);
  const own = source.lanes.get(key);
  if (own !== undefined && to === from + 1 && isCancelledIn(own, from)) return true;
  if (key >= 0 || to === from + 1) return (own?.from ?? to) >= to;
  return [...source.lanes.values()].every((lane) => lane.from < from || lane.from >= to);
}

/** Returns an offset below which all of the source's records are finished or cancelled, by the stored lanes. */
export function lowestOf({ cursor, lanes, cancelled }: Source): number {
  let lowest = cancelled?.skip(cursor) ?? cursor;
  for (const { count, from, storedFrom = from } of lanes.values()) {
    if (count > 0) lowest = Math.min(lowest, storedFrom);
  }
  return lowest;
}

/** The number of offsets in [`from`, `to`) that are cancelled. */
export function cancelledIn({ cancelled }: Source, from: number, to: number): number {
  return cancelled === undefined ? 0 : sizeOf(cancelled.within(from, to));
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

export function hasCapacityForLane({ laneCount, context, owner }: Group, more = 1): boolean {
  if (laneCount + more <= limits.groupLanesMin) return true;
  return laneCount + more <= context.limits.groupLanesMax && context.lanes.admits(owner, more);
}

/**
 * Creates a lane that contains the record at `offset`. Does not add it to any of the group's lists, such as `ready`.
 */
export function openLane(source: Source, key: number, offset: number): Lane {
  const { group } = source;
  const lane = new Lane(source, key, offset);
  // Redriving selected dead letters can reopen a lane at an offset that was leased before. Treat all earlier leases as
  // ended, so that a worker's late result for an old lease cannot finish a record of this new lane.
  if (source === group.dead && group.choice !== undefined) {
    lane.endedSerial = group.context.serial - 1;
  }
  source.lanes.set(key, lane);
  source.pending += 1;
  group.laneCount += 1;
  group.context.lanes.add(group.owner, 1);
  return lane;
}

/** Removes a lane that has no lease. */
export function dropLane(lane: Lane): void {
  const { source } = lane;
  const { group } = source;
  const { context } = group;
  unlink(lane);
  unpark(lane);
  releaseIds(lane);
  context.timers.delete(lane);
  context.offsetsKept -= lane.later?.length ?? 0;
  context.lanes.add(group.owner, -1);
  group.laneCount -= 1;
  source.pending -= lane.count;
  source.behind.delete(lane);
  source.lanes.delete(lane.key);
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

/**
 * Whether `insertRecord` is possible. Results are cumulative and attempts belong to the first record, so nothing can go
 * before a record that is leased or has been tried.
 */
export function canInsert(lane: Lane, offset: number): boolean {
  if (!lane.hasHead || lane.known >= lane.source.group.context.limits.laneOffsetsMax) return false;
  // A new leader would not look for the record below `cancelledTo`.
  if (Math.min(offset, lane.from) < lane.cancelledTo) return false;
  if (offset > lane.from) return offset >= lane.leasedTo;
  return lane.lease === undefined && !isWaiting(lane) && !lane.isSuspect;
}

/** Adds a record that the cursor has passed, in offset order. The lane must not be in `Source.behind`. */
export function insertRecord(lane: Lane, offset: number): void {
  const { source, later, from } = lane;
  const { order, context } = source.group;
  if (order !== "partition") {
    const offsets = [Math.max(from, offset), ...(later?.slice(0, later.length) ?? [])];
    forgetBelow(lane, Infinity);
    for (const each of offsets.toSorted((a, b) => a - b)) keepOffset(lane, each);
  }
  lane.count += 1;
  source.pending += 1;
  if (offset < from) {
    lane.from = lane.leasedTo = offset;
    lane.storedFrom = undefined;
    lane.sinceMs = lane.suspectTo = 0;
    lane.endedSerial = context.serial - 1;
    requeue(lane);
  }
  context.changes.lane(lane);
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

/** Finishes the lane's records below `to`, which must be greater than `lane.from`. Call `requeue` afterwards. */
export function finish(
  lane: Lane,
  to: number,
  outcome: "done" | "dead" | "skipped" | "cancelled",
): void {
  const { source, from } = lane;
  const { group } = source;
  const { context } = group;
  const count =
    group.order === "partition"
      ? recordsBelow(lane, to, outcome === "done" ? 0 : 1)
      : 1 + forgetBelow(lane, to);
  lane.count -= count;
  source.pending -= count;
  if (group.order === "partition") {
    lane.from = source.cancelled?.skip(to) ?? to;
    lane.hasHead = lane.count > 0;
  } else {
    const next = lane.later?.shift();
    lane.from = next ?? to;
    lane.hasHead = next !== undefined;
    if (next !== undefined) context.offsetsKept -= 1;
  }
  lane.sinceMs = lane.from < lane.leasedTo ? context.wallMs : 0;
  lane.failures = lane.expiries = lane.expiredProbes = lane.notBeforeMs = 0;
  lane.error = "";
  lane.isDoomed = false;
  clearProgress(lane, to);
  lane.runsSinceMs = context.nowMs;
  group.slow.delete(lane);
  if (!lane.isSuspect) lane.suspectTo = 0;
  context.changes.lane(lane);
  if (outcome === "cancelled") return;
  // `countSkipped` also calls `markUnknown`, but not if `count` is 0. With `order: "partition"`, `count` is an
  // estimate, and can be 0 even though a record was skipped.
  if (outcome === "skipped") markUnknown(source.outcomes, to);
  if (outcome === "dead") source.outcomes.deadBelow = Math.max(source.outcomes.deadBelow, to);
  if (outcome === "skipped") countSkipped(source, count, { from, to });
  else context.changes.reportOf(group)[outcome] += outcome === "dead" ? 1 : count;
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
  const above = source.cursor - to - cancelledIn(source, to, source.cursor);
  if (above === 0) return count;
  const below = to - from - cancelledIn(source, from, to);
  const estimate = Math.floor((count * below) / (below + above));
  return Math.min(count - 1, Math.max(least, estimate));
}

/** Advances a lane past a range of missing records. Only for `order: "partition"`. Call `requeue` afterwards. */
export function passHole(lane: Lane, { to, isGap }: Hole): void {
  const { cursor, group, cancelled } = lane.source;
  // A lane ends with a record, so a gap there normally means that one was lost. It may also have been cancelled.
  if (isGap && to >= cursor && !isWaiting(lane) && cancelled?.has(cursor - 1) === true) {
    finish(lane, cursor, "cancelled");
    return;
  }
  // If the lane has failures, its first offset held a real record, even if that offset is now a gap. Finish that record
  // as skipped, which resets the failure counts. Otherwise the next record would inherit them.
  if (!isGap || to >= cursor || lane.failures + lane.expiredProbes > 0) {
    finish(lane, Math.min(to, cursor), "skipped");
    return;
  }
  lane.from = to;
  group.context.changes.lane(lane);
}

/**
 * Skips the lane's first record because it is no longer in the log. Clears that record's backoff, so that the next
 * record is not delayed.
 */
export function skipHead(lane: Lane, records: SourceRecords): void {
  lane.notBeforeMs = 0;
  if (lane.source.group.order === "partition") passHole(lane, holeAt(records, lane.from, "front"));
  else finish(lane, lane.from + 1, "skipped");
  requeue(lane);
}

/** Clears the lane's error after its first record was erased, because the error may quote that record. */
export function forgetError(lane: Lane): void {
  if (lane.error === "") return;
  lane.error = "";
  lane.source.group.context.changes.lane(lane);
}

/**
 * Whether the lane's first record has had a failure or lease expiry, was postponed, is to be dead-lettered, or has
 * outputs that wait for room.
 */
export function isWaiting({
  failures,
  expiries,
  notBeforeMs,
  isDoomed,
  list,
  source,
}: Lane): boolean {
  return failures + expiries + notBeforeMs > 0 || isDoomed || list === source.group.deferred;
}

/** Whether the lane's first record is delayed because its handler postponed it, rather than because it failed. */
export function isPostponed({
  failures,
  expiredProbes,
  notBeforeMs,
  wasPostponed,
  isDoomed,
}: Lane): boolean {
  return notBeforeMs > 0 && !isDoomed && (wasPostponed || failures + expiredProbes === 0);
}

/** Whether the lane is only waiting for its retry delay to elapse. */
export function waitsForAttempt({ lease, list, notBeforeMs }: Lane): boolean {
  return lease === undefined && list === undefined && notBeforeMs > 0;
}

/** Ends the wait for the next attempt. Returns false if the lane is not waiting. */
export function retryNow(lane: Lane): boolean {
  const { wallMs, changes } = lane.source.group.context;
  if (!isOpen(lane) || lane.notBeforeMs <= wallMs) return false;
  lane.notBeforeMs = 0;
  changes.lane(lane);
  requeue(lane);
  return true;
}

/** Adds `count` to the counters of skipped records. The skipped records must all lie between `from` and `to`. */
export function countSkipped(source: Source, count: number, { from, to }: GroupRange): void {
  if (count === 0) return;
  markUnknown(source.outcomes, to);
  countMarked(source, count, from);
}

/** Like `countSkipped`, for records whose outcomes are already marked as unknown. */
export function countMarked(source: Source, count: number, from: number): void {
  source.group.lastSkip = { source, offset: from };
  const { changes } = source.group.context;
  source.skipped += count;
  changes.source(source);
  changes.reportOf(source.group).skipped += count;
}

/** Moves a lane to the list or timer that matches its state, or closes it if it is empty. Ignores a leased lane. */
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
  unpark(lane);
  releaseIds(lane);
  context.timers.delete(lane);
  const waitMs = Math.min(lane.notBeforeMs - context.wallMs, baseLimits.laneDelayMsMax);
  if (!lane.hasHead) group.starved.push(lane);
  else if (lane.isDoomed) group.doomed.push(lane);
  else if (waitMs > 0) context.timers.set(lane, context.endOfWait(waitMs));
  else makeReady(lane);
}

/** Unblocks the lanes that were waiting for another lane with this key, so they can be leased. See `parkIfTwinned`. */
export function unpark({ key, source: { group } }: Lane): void {
  const parked = group.parked.get(key);
  if (parked === undefined) return;
  group.parked.delete(key);
  while (parked.first !== undefined) makeReady(parked.first);
}
