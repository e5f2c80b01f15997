/** Moves a group to other offsets, and hands a topic's ids from one group to another. */
import { assert, limitError } from "#base";
import type { ConsumerOrder } from "#base";
import { close } from "./held-jobs.ts";
import { hasFinished, lowestInLanes } from "./lanes.ts";
import { dropLanes } from "./leases.ts";
import { OffsetSet } from "./offset-set.ts";
import { rangeOf } from "./ranges.ts";
import { addSpan, removeSpan } from "./spans.ts";
import type { Group, Source } from "./state.ts";
import { byPlace, indexState } from "./table/indexes.ts";
import { copyOf, homeOf, offsetOf, positionOf } from "./table/queries.ts";
import {
  GROUP_ID,
  HAS_LETTER,
  HAS_NAME,
  IS_CANCELLING,
  isHeld,
  isUnfinished,
  KEY_HASH,
  PARTITION,
} from "./table/rows.ts";
import type { RowState } from "./table/rows.ts";
import {
  anonymize,
  copyName,
  end,
  evict,
  free,
  keepOutcome,
  replay,
  requestCancel,
  split,
  transfer,
} from "./table/transitions.ts";
import { divertQueued } from "./turns.ts";

/** A change of owner is one entry, which stores a whole row for each job that is split between the groups. */
export const SPLIT_ROWS_MAX = 32_768;

const GIVEN_UP: readonly RowState[] = ["deleted", "skipped", "discarded"];

interface ResetOptions {
  readonly order: ConsumerOrder;
  readonly epoch: number;
  /** Whether the source's new cursor is its lowest offset. The jobs below that have copies, and are not skipped. */
  readonly isStart?: (source: Source) => boolean;
}

/**
 * Moves the given sources to new cursors. The jobs from there on run again, and the unfinished ones before are skipped.
 * The new epoch invalidates all lease tokens. `restartOf` returns a source's lowest unfinished record that still exists.
 */
export function reset(
  group: Group,
  cursors: ReadonlyMap<Source, number>,
  { order, epoch, isStart }: ResetOptions,
  restartOf: (source: Source) => number,
): void {
  assert(group.leaseCount === 0, "a group with leases is not reset");
  for (const { lanes } of group.sources) {
    for (const lane of lanes.values()) {
      if (!lane.isHeld) continue;
      const cursor = cursors.get(lane.home);
      const isPassedOver =
        lane.isDoomed && lane.source === group.dead && positionOf(group, lane.row) < (cursor ?? 0);
      const isMoved = cursor !== undefined && !isPassedOver;
      // The other lanes stay, because a row does not say that its job waits for its dead letter.
      if (isMoved || order !== group.order) close(lane);
    }
  }
  for (const source of group.partitions) {
    const cursor = cursors.get(source);
    if (cursor !== undefined) move(source, cursor, isStart?.(source) === true ? "start" : "chosen");
    // The ordering mode determines which lane a record belongs to, so the lanes must be rebuilt.
    else if (order !== group.order) move(source, restartOf(source), "restart");
  }
  const held = order === group.order ? [] : group.sources.flatMap((each) => each.held.values());
  for (const row of held) indexState(group, row, -1);
  group.order = order;
  held.sort((row, other) => byPlace(group.rows, row, other));
  for (const row of held) indexState(group, row, 1);
  divertQueued(group);
  group.epoch = epoch;
  group.context.changes.group(group);
}

/** Except for a `restart`, the cursor is an operator's, which also brings back the cancelled records after it. */
function move(source: Source, cursor: number, kind: "start" | "chosen" | "restart"): void {
  const { group, cancelled } = source;
  const { rows } = group;
  const later = { from: cursor, to: Infinity };
  addSpan(source, "forgotten", {
    from: Math.min(source.cursor, lowestInLanes(source)),
    to: cursor,
  });
  removeSpan(source, "forgotten", later);
  if (kind !== "restart") removeSpan(source, "cancelled", later);
  const reached = reachedIn(source);
  source.replayedTo = reached > cursor ? reached : 0;
  removeSpan(source, "diverted", later);
  dropLanes(source);
  source.cursor = cursor;
  source.copiedBelow = 0;
  const letters = new OffsetSet();
  for (const row of source.rows.values()) {
    const offset = positionOf(group, row);
    if (offset >= cursor) {
      if (cancelled.has(offset)) continue;
      if (rows.stateOf(row) === "dead") letters.add(rangeOf(offsetOf(group, row)));
      replay(group, row);
    } else if (
      kind !== "restart" &&
      isUnfinished(rows.stateOf(row)) &&
      !rows.has(row, HAS_LETTER)
    ) {
      if (kind === "start" && copyOf(group, row) >= 0) continue;
      end(group, row, "skipped");
    }
  }
  // These jobs are not skipped. If one of them finishes and loses its row, the span would hide that.
  for (const row of source.rows.values(0, cursor)) {
    if (isHeld(rows.stateOf(row))) removeSpan(source, "forgotten", rangeOf(positionOf(group, row)));
  }
  // A redrive of these letters would run their jobs a second time.
  for (const range of letters.within()) {
    addSpan(group.dead, "settled", range);
    removeSpan(group.dead, "wanted", range);
  }
}

/** The jobs below this offset may have ended, and have lost their rows. */
function reachedIn({ replayedTo, cursor, diverted }: Source): number {
  return Math.max(replayedTo, cursor, diverted.end);
}

/** Frees all rows of a group that is being deleted, and has no lanes. */
export function freeRows(group: Group): void {
  for (const row of rowsOf(group)) free(group, row);
}

/** Skips all unfinished jobs, and forgets all ids. Only a test server does that. */
export function clearRows(group: Group): void {
  const { rows, forgottenAddedMs } = group;
  for (const row of rowsOf(group)) {
    if (isHeld(rows.stateOf(row))) end(group, row, "skipped");
    evict(group, row);
  }
  // Otherwise retries of calls would be rejected until the manual clock moves.
  group.forgottenAddedMs = forgottenAddedMs;
}

/**
 * Throws `RESOURCE_EXHAUSTED` unless `to` can take all ids of `from`. Returns the number of splits that are left for
 * rows that could also be evicted.
 */
export function checkTransfer(from: Group, to: Group, isFromDeleted: boolean): number {
  const count = namedRowsOf(from).filter((row) => needsSplit(from, row, to, isFromDeleted)).length;
  if (count <= SPLIT_ROWS_MAX) return SPLIT_ROWS_MAX - count;
  const remedy = isFromDeleted
    ? `Let the jobs of "${to.name}" finish, or delete that group first`
    : `Let those jobs finish, or delete the group "${from.name}"`;
  throw limitError(
    "job_ids",
    `the group "${to.name}" cannot take over the job ids of the topic "${to.topic}" from the group "${from.name}": ${count} jobs with ids are retrying, postponed, dead or waiting for their turn, and the limit is ${SPLIT_ROWS_MAX}. ${remedy}. A discarded job counts for another day`,
    { details: { retryable: "false" } },
  );
}

/** Whether a plain `transfer` of the row would lose a state that one of the groups needs. */
function needsSplit(from: Group, row: number, to: Group, isFromDeleted: boolean): boolean {
  if (!isFromDeleted && isNeeded(from, row)) return true;
  const own = rowIn(to, row);
  if (own === undefined) return false;
  return isUnfinished(to.rows.stateOf(own)) || ["dead", "discarded"].includes(to.rows.stateOf(own));
}

/** Whether a group that loses the ids must keep the row. */
function isNeeded(group: Group, row: number): boolean {
  const { rows } = group;
  if (isHeld(rows.stateOf(row))) return true;
  return positionOf(group, row) >= 0 && !group.isStandby && rows.has(row, IS_CANCELLING);
}

/** The group's own row for the job of another group's row. */
function rowIn(group: Group, row: number): number | undefined {
  return group.partitions[group.rows.get(row, PARTITION)]?.rows.get(positionOf(group, row));
}

/**
 * Makes `to` the owner of the topic's ids. Each id takes the state that its job has in `to`, which must cover the same
 * partitions. `spareSplits` is the result of `checkTransfer`.
 */
export function transferIds(from: Group, to: Group, spareSplits: number): void {
  const { rows, context } = from;
  // The jobs that were replaced before the topic had a group must not run in its first one.
  for (const { partition, cancelled } of from.isStandby ? from.partitions : []) {
    const source = to.partitions[partition] as Source;
    for (const range of cancelled.within(source.cursor)) addSpan(source, "cancelled", range);
  }
  for (const source of from.partitions) {
    const heir = to.partitions[source.partition] as Source;
    if (reachedIn(source) <= Math.max(heir.cursor, heir.replayedTo)) continue;
    heir.replayedTo = reachedIn(source);
    context.changes.source(heir);
  }
  const isGivenUp = (row: number): boolean => GIVEN_UP.includes(rows.stateOf(row));
  // Dead jobs get the spare splits first.
  const isLast = (row: number): boolean => isGivenUp(rowIn(to, row) ?? row);
  const named = namedRowsOf(from);
  for (const row of named.filter((each) => !isLast(each)).concat(named.filter(isLast))) {
    const position = positionOf(from, row);
    const own = rowIn(to, row);
    const state = own === undefined ? stateIn(to, row) : rows.stateOf(own);
    // A group that stays should keep the outcomes that no span can store: if it forgets one and gets the ids back, it
    // reports the other group's success.
    const isWanted =
      rows.stateOf(row) === "dead" || (isGivenUp(row) && position >= 0 && !from.isStandby);
    const isKept = !from.isDeleted && (isWanted || isNeeded(from, row));
    const isSplit =
      (isKept || own !== undefined) &&
      (needsSplit(from, row, to, from.isDeleted) || state === undefined || spareSplits-- > 0);
    const isTaken = isSplit && own !== undefined;
    if (isTaken) copyName(row, to, own);
    // The named row replaces it, so the job keeps its id and its state, but not its attempts.
    else if (own !== undefined) evict(to, own);
    if (isSplit && isKept) {
      if (state === undefined || isTaken) anonymize(from, row);
      else split(from, row, to, state);
      continue;
    }
    if (!from.isDeleted) keepOutcome(from, row);
    const staysCancelling = rows.has(row, IS_CANCELLING) && (from.isStandby || position < 0);
    if (state === undefined || isTaken) free(from, row);
    else transfer(from, row, to, state);
    if (staysCancelling && isUnfinished(rows.stateOf(row))) requestCancel(to, row);
  }
  to.forgottenAddedMs = from.forgottenAddedMs;
  to.forgottenIndex = from.forgottenIndex;
  from.ownsIds = false;

  context.changes.groupValue(from);
}

/** Undefined if the group cannot tell. */
function stateIn(group: Group, row: number): RowState | undefined {
  const { rows } = group;
  const state = rows.stateOf(row);
  const position = positionOf(group, row);
  if (position < 0) return state;
  const source = homeOf(group, row);
  if (source.cancelled.has(position)) return "cancelled";
  if (!hasFinished(source, rangeOf(position), rows.get(row, KEY_HASH))) return "queued";
  if (!source.forgotten.has(position) || state === "finished") return "finished";
  return state === "queued" ? "skipped" : undefined;
}

function namedRowsOf(group: Group): number[] {
  return rowsOf(group).filter((row) => group.rows.has(row, HAS_NAME));
}

function rowsOf({ id, rows, rowCount }: Group): number[] {
  const found: number[] = [];
  for (let row = 0; found.length < rowCount && row < rows.end; row++) {
    if (rows.stateOf(row) !== "free" && rows.get(row, GROUP_ID) === id) found.push(row);
  }
  return found;
}
