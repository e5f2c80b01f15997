/**
 * Runs the jobs that wait outside lanes: retrying, postponed, redriven and diverted ones. When such a *held* job is due, it gets
 * a lane of its own, which ends with that attempt. Among a key's held jobs and its lane, the lowest place runs first.
 */
import { dropLane, openLane } from "./lanes.ts";

import { makeReady, park } from "./ready.ts";
import type { Budget } from "./records.ts";
import type { Group, Lane, Source } from "./state.ts";
import { holdUpOf, isFirstOfKey, schedule, unschedule } from "./table/indexes.ts";
import { firstHeldOf, homeOf, offsetOf, placeOf, sourceOf } from "./table/queries.ts";
import { turnKeyOf } from "./table/table.ts";
import * as field from "./table/rows.ts";
import { NO_ROW } from "./table/rows.ts";
import { release, tenantOf } from "./tenants.ts";

/** Due jobs get their lanes together, so that their records can be read in offset order. */
const OPENED_LANES_MAX = 256;

/** Moves up to `countMax` sleeping jobs that are due to their partitions, and sets the timer for the others. */
export function wakeDueJobs(group: Group, countMax: number): number {
  const { context } = group;
  let count = 0;
  for (const heap of [group.retryingRows, group.postponedRows]) {
    for (; count < countMax && heap.firstAtMs <= context.wallMs; count++) {
      const row = heap.first;
      unschedule(group, row);
      schedule(group, row);
    }
    group.wakeAt(context.endOfWait(heap.firstAtMs - context.wallMs));
  }
  const throttled = group.throttledTenants;
  for (let tenant; count < countMax && (tenant = throttled.takeDue(context.elapsedMs)); count++) {
    release(group, tenant);
  }
  group.wakeAt(context.endOfWait(throttled.firstAtMs - context.elapsedMs));
  return count;
}

/** Makes the partition's earliest due jobs ready. Returns how many. */
export function openDueJobs({ due, group }: Source, countMax: number = OPENED_LANES_MAX): number {
  let count = 0;
  for (; count < countMax && due.size > 0 && hasCapacityForHeld(group); count++) {
    const lane = openFor(group, due.first);
    makeReady(lane);
    // A poll decides about probes before it looks for lanes.
    if (lane.isSuspect) group.wake();
  }
  return count;
}

/** The place of the partition's next redriven job, or Infinity. */
export function nextRedrivenPlace({ redriven, group }: Source): number {
  if (redriven.size === 0 || !hasCapacityForHeld(group)) return Infinity;
  return group.rows.get(redriven.first, field.PLACE);
}

/**
 * Opens the lane of the redriven job whose place the cursor has reached. The caller must add it to a list. Retries and
 * the jobs of tenants get no lane before their turn, so they are only scheduled again.
 */
export function openRedriven(source: Source, budget: Budget): Lane | "paused" {
  const { redriven, group } = source;
  const needsTurn = (row: number): boolean =>
    group.rows.stateOf(row) !== "redriven" || group.rows.has(row, field.IS_DIVERTED);
  if (!needsTurn(redriven.first)) return openFor(group, redriven.first);
  while (nextRedrivenPlace(source) <= source.cursor && needsTurn(redriven.first)) {
    const row = redriven.first;
    unschedule(group, row);
    schedule(group, row);
    if (--budget.steps < 0) break;
  }
  return "paused";
}

/** These lanes have a limit of their own, because the other lanes may all be waiting for them. */
export function hasCapacityForHeld({ heldLaneCount, context }: Group): boolean {
  return heldLaneCount < context.limits.groupLanesMax;
}

/** The lane is stored only once it changes, because a new leader finds the job by its row. */
export function openFor(group: Group, row: number): Lane {
  const { rows, context } = group;
  const offset = offsetOf(group, row);
  unschedule(group, row);
  const lane = openLane(sourceOf(group, row), -1 - offset, offset);
  attach(lane, row);
  // An earlier lane had the same key and offset, so its tokens must not count.
  lane.endedSerial = context.serial - 1;
  lane.sinceMs = rows.get(row, field.STARTED_MS);
  lane.failures = rows.get(row, field.FAILURES);
  lane.expiries = rows.get(row, field.EXPIRIES);
  lane.expiredProbes = rows.get(row, field.EXPIRED_PROBES);
  if (rows.has(row, field.IS_SUSPECT)) lane.suspectTo = offset + 1;
  return lane;
}

/** Makes an open lane that of a held job. */
export function attach(lane: Lane, row: number): void {
  const { group } = lane.source;
  lane.row = row;
  if (group.rows.has(row, field.IS_DIVERTED)) lane.tenant = tenantOf(group, row);
  holdKey(lane, homeOf(group, row), turnKeyOf(group, row), placeOf(group.rows, row));
}

/** Makes an open lane take turns with the jobs of a key. */
export function holdKey(lane: Lane, home: Source, key: number, place: number): void {
  lane.home = home;
  lane.turnKey = key;
  lane.place = place;
  lane.source.heldLaneCount += 1;
  home.group.heldLaneCount += 1;
}

/** Closes the lane of a held job that is not leased. The job then waits in its row again. */
export function close(lane: Lane): void {
  dropLane(lane);
  lane.source.group.context.changes.lane(lane);
}

/** The lane's records from this offset on must wait for a held job of their key. */
export function placeOfNextHeld({ source, key }: Lane): number {
  const row = key < 0 ? NO_ROW : firstHeldOf(source, key);
  return row === NO_ROW ? Infinity : placeOf(source.group.rows, row);
}

/**
 * Returns true, and takes the lane off its list, if another job of its key must go first or is running. In a topic
 * with priorities, that job can also be in another partition.
 */
export function parkUnlessNext(lane: Lane, hasPriorities: boolean): boolean {
  const { turnKey: key, home, row, place = lane.from } = lane;
  if (key < 0) return false;
  const { group } = home;
  if (row !== NO_ROW && (!isFirstOfKey(group, row) || holdUpOf(group, row) !== undefined)) {
    close(lane);
    return true;
  }
  const isRunning = ({ lanes, runningHeldKeys }: Source): boolean =>
    lanes.get(key)?.lease !== undefined || runningHeldKeys?.has(key) === true;
  const isBehind =
    row === NO_ROW ? placeOfNextHeld(lane) <= place : (home.lanes.get(key)?.from ?? place) < place;
  if (!isBehind && !(hasPriorities ? group.partitions.some(isRunning) : isRunning(home))) {
    return false;
  }
  park(lane, key);
  return true;
}
