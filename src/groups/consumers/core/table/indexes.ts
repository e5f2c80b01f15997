/**
 * Keeps the indexes of a row in step with its fields. None of them is stored. `transitions.ts` takes a row out of the
 * indexes, changes it, and enters it again. A new leader enters every row.
 */
import { firstIndexWhere } from "#base";
import type { OffsetMap } from "../offset-map.ts";
import { unpark } from "../ready.ts";
import type { Group, Lane } from "../state.ts";
import {
  copyOf,
  firstHeldOf,
  homeOf,
  isNewer,
  laneOfRow,
  offsetOf,
  placeOf,
  sourceOf,
  textOfName,
} from "./queries.ts";
import { turnKeyOf } from "./table.ts";
import { RowHeap } from "./row-heap.ts";
import {
  CONTENT,
  ERROR,
  HAS_FAILED,
  HAS_ID,
  HAS_LETTER,
  HAS_NAME,
  IS_APPENDED,
  IS_NEWEST,
  isHeld,
  KEY_HASH,
  NEXT,
  NO_ROW,
  OFFSET,
  IS_CANCELLING,
  IS_DIVERTED,
  TENANT,
  PLACE,
  PREVIOUS,
  type Rows,
  TIME_MS,
} from "./rows.ts";
import { awaitTurn, countForTenant, tenantOf } from "../tenants.ts";

/** 1 to enter a row into an index, and -1 to take it out. */
export type Direction = 1 | -1;

export function indexAll(group: Group, row: number, by: Direction): void {
  group.rowCount += by;
  indexName(group, row, by);
  indexOffset(group, row, by);
  indexState(group, row, by);
}

export function indexName(group: Group, row: number, by: Direction): void {
  const { rows, context } = group;
  if (!rows.has(row, HAS_NAME)) return;
  if (by > 0) context.table.names.add(row);
  else context.table.names.delete(row);
}

export function indexOffset(group: Group, row: number, by: Direction): void {
  const { rows } = group;
  const map = rows.has(row, IS_APPENDED) ? homeOf(group, row).rows : group.pendingRows;
  indexIn(map, rows.get(row, OFFSET), row, by);
}

export function indexState(group: Group, row: number, by: Direction): void {
  const { rows, context } = group;
  const state = rows.stateOf(row);
  const heap = evictionHeapOf(group, row);
  if (heap === undefined) {
    context.table.byTopic.add(group.topic, by);
    context.table.byOwner.add(group.owner, by);
  } else if (by > 0) {
    heap.push(row);
  } else {
    heap.delete(row);
  }
  countHeldRecords(group, row, by);
  countForTenant(group, row, by);
  if (state === "queued" && rows.get(row, TENANT) !== 0 && rows.get(row, OFFSET) >= 0) {
    homeOf(group, row).queuedForTenants += by;
  }
  if (rows.has(row, IS_CANCELLING)) context.table.cancelling[by > 0 ? "add" : "delete"](row);
  if (state !== "discarded" && rows.has(row, HAS_LETTER)) {
    indexIn(group.dead.rows, rows.get(row, CONTENT), row, by);
  }
  indexRevived(group, row, by);
  if (!isHeld(state)) return;
  group.heldCounts[state] += by;
  indexIn(sourceOf(group, row).held, offsetOf(group, row), row, by);
  if (by > 0) joinKey(group, row);
  else leaveKey(group, row);
}

export function countHeldRecords(group: Group, row: number, by: Direction): void {
  const count = Number(group.rows.get(row, ERROR) >= 0) + Number(copyOf(group, row) >= 0);
  group.context.table.heldRecords += by * count;
}

function indexIn(map: OffsetMap, offset: number, row: number, by: Direction): void {
  if (offset < 0) return;
  if (by > 0) map.set(offset, row);
  else map.delete(offset);
}

/** Undefined if the row cannot be evicted. It then counts against the shares of its topic and its owner. */
function evictionHeapOf(group: Group, row: number): RowHeap | undefined {
  const state = group.rows.stateOf(row);
  if (state === "queued") {
    const { rows } = group;
    const isNeeded =
      rows.has(row, HAS_ID) || rows.has(row, HAS_FAILED) || rows.has(row, IS_CANCELLING);
    return isNeeded ? undefined : group.followedRows;
  }
  if (state === "delayed" || isHeld(state)) return undefined;
  return state === "dead" ? group.deadRows : group.endedRows;
}

/** Lists a redriven or replaced job under its id if a later job has had that id. */
export function indexRevived(group: Group, row: number, by: Direction): void {
  const { rows, revived } = group;
  if (rows.has(row, IS_NEWEST) || !rows.has(row, HAS_ID)) return;
  const isRedriven = rows.has(row, HAS_LETTER) && isHeld(rows.stateOf(row));
  if (!isRedriven && !rows.has(row, IS_CANCELLING)) return;
  const name = textOfName(rows.nameOf(row));
  const all = revived.get(name) ?? [];
  const at = (): number => firstIndexWhere(all.length, (each) => isNewer(rows, all[each], row));
  if (by > 0) all.splice(at(), 0, row);
  else all.splice(all.indexOf(row), 1);
  if (all.length === 0) revived.delete(name);
  else revived.set(name, all);
}

/**
 * The order of a key's held rows. Among the redriven jobs with one place, a job that has started keeps its turn. They
 * all come before the record at that offset, which release 0.9.0 may have started first.
 */
export function byPlace(rows: Rows, row: number, other: number): number {
  const turnOf = (each: number): number => {
    if (rows.stateOf(each) === "redriven") return rows.get(each, TIME_MS);
    return rows.has(each, HAS_LETTER) ? 0 : Number.MAX_SAFE_INTEGER;
  };
  return placeOf(rows, row) - placeOf(rows, other) || turnOf(row) - turnOf(other);
}

/** The held rows of a key form a ring, of which only the first is scheduled. A new row nearly always joins at an end. */
function joinKey(group: Group, row: number): void {
  const { rows, context } = group;
  const home = homeOf(group, row);
  const key = turnKeyOf(group, row);
  const first = key < 0 ? NO_ROW : firstHeldOf(home, key);
  const isFirst = first === NO_ROW || byPlace(rows, row, first) < 0;
  let previous = first === NO_ROW ? row : rows.get(first, PREVIOUS);
  if (!isFirst) while (byPlace(rows, row, previous) < 0) previous = rows.get(previous, PREVIOUS);
  link(rows, row, first === NO_ROW ? row : rows.get(previous, NEXT));
  link(rows, previous, row);
  if (!isFirst) return;
  if (first !== NO_ROW) {
    unschedule(group, first);
    context.table.keys.delete(first);
  } else if (key >= 0) {
    home.heldKeys += 1;
  }
  if (key >= 0) context.table.keys.add(row);
  schedule(group, row);
}

function leaveKey(group: Group, row: number): void {
  const { rows, context } = group;
  const home = homeOf(group, row);
  const key = turnKeyOf(group, row);
  const next = rows.get(row, NEXT);
  unschedule(group, row);
  link(rows, rows.get(row, PREVIOUS), next);
  if (key < 0 || firstHeldOf(home, key) !== row) return;
  context.table.keys.delete(row);
  unpark(group, key);
  if (next === row) {
    home.heldKeys -= 1;
    return;
  }
  context.table.keys.add(next);
  schedule(group, next);
}

function link(rows: Rows, row: number, next: number): void {
  rows.set(row, NEXT, next);
  rows.set(next, PREVIOUS, row);
}

export function isFirstOfKey(group: Group, row: number): boolean {
  const key = turnKeyOf(group, row);
  return key < 0 || firstHeldOf(homeOf(group, row), key) === row;
}

/**
 * The heap in which a redriven job must wait, because an earlier job of its key may be ahead of the cursor, or not be
 * diverted yet. A reset can cause that even if the job has already run.
 */
export function holdUpOf(group: Group, row: number): RowHeap | undefined {
  const { rows } = group;
  if (!rows.has(row, HAS_LETTER) || turnKeyOf(group, row) < 0) return undefined;
  const { cursor, redriven, lanes, replayedTo, queuedForTenants } = homeOf(group, row);
  const isDiverted = rows.has(row, IS_DIVERTED);
  const mayFollowQueued = queuedForTenants > 0 && rows.stateOf(row) === "redriven";
  if (isDiverted && replayedTo === 0 && !mayFollowQueued) return undefined;
  const place = placeOf(rows, row);
  if (cursor < place) return redriven;
  // Until they are diverted, the tenant's earlier jobs are in the lane that all tenants share for this key.
  const shared = isDiverted ? lanes.get(rows.get(row, KEY_HASH)) : undefined;
  if (shared === undefined || shared.from >= place) return undefined;
  return (shared.followers ??= new RowHeap(rows, PLACE));
}

/** Schedules the lane's followers with a place up to `to`. */
export function releaseFollowers({ followers, source: { group } }: Lane, to: number): void {
  while (followers?.size && placeOf(group.rows, followers.first) <= to) {
    const row = followers.first;
    followers.delete(row);
    schedule(group, row);
  }
}

/** Puts a held row into the heap in which it waits, unless it has a lane or waits behind another row of its key. */
export function schedule(group: Group, row: number): void {
  if (laneOfRow(group, row) !== undefined || !isFirstOfKey(group, row)) return;
  const { rows, context } = group;
  const state = rows.stateOf(row);
  const home = homeOf(group, row);
  const waitMs = rows.get(row, TIME_MS) - context.wallMs;
  const isRetry = state === "retrying" || state === "postponed";
  if (isRetry && waitMs > 0) {
    (state === "retrying" ? group.retryingRows : group.postponedRows).push(row);
    if (state === "postponed") countSleeping(group, row, 1);
    group.wakeAt(context.endOfWait(waitMs));
    return;
  }
  const holdUp = holdUpOf(group, row);
  if (holdUp !== undefined) {
    holdUp.push(row);
  } else if (rows.has(row, IS_DIVERTED)) {
    awaitTurn(home, row, isRetry);
  } else {
    (isRetry ? home.due : home.redriven).push(row);
    if (isRetry) group.dueSources.add(home);
  }
  group.wake();
}

export function unschedule(group: Group, row: number): void {
  const home = homeOf(group, row);
  const turn = tenantOf(group, row)?.turns[home.partition];
  if (turn?.waiting.delete(row) === true || turn?.due?.delete(row) === true) return;
  if (home.lanes.get(group.rows.get(row, KEY_HASH))?.followers?.delete(row) === true) return;
  if (group.postponedRows.delete(row)) countSleeping(group, row, -1);
  else if (!group.retryingRows.delete(row) && !home.due.delete(row)) home.redriven.delete(row);
  if (home.due.size === 0) group.dueSources.delete(home);
}

function countSleeping(group: Group, row: number, by: Direction): void {
  const tenant = tenantOf(group, row);
  if (tenant !== undefined) tenant.counts.delayed += by;
}
