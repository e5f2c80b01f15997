/** Rebuilds the lanes and the indexes of the rows from the stored state. */
import { assert } from "#base";
import { shiftDueTime } from "./codec.ts";
import { attach, holdKey } from "./held-jobs.ts";
import { keepOffset, lowestInLanes, openLane, requeue } from "./lanes.ts";
import { beginLease, grantFor } from "./leases.ts";
import { divertInMemory, hideSpans, kindsOf, spanCountOf } from "./spans.ts";
import type { Context, Group, Lane, Source } from "./state.ts";
import { byPlace, indexAll, unschedule } from "./table/indexes.ts";
import { turnKeyOf } from "./table/table.ts";
import { GROUP_ID, IS_DIVERTED, isHeld, TIME_MS } from "./table/rows.ts";
import { shifted } from "./values.ts";
import type { LaneValue, StoredSource, StoredState } from "./values.ts";

/** The number of stored lanes, and of rows, that are restored per event loop turn. */
const restoredRowsPerTurn = 32_768;
const restoredLanesPerTurn = 2_000;

/** The groups and their sources must exist in `context`. */
export function* restoreGroups(
  context: Context,
  stored: StoredState["groups"],
  shiftMs: number,
): Generator<void, void> {
  const sources = [...stored].flatMap(([id, each]) => {
    const group = context.groups.get(id) as Group;
    // Start without rate limit credit, because the previous leader may have just spent it all.
    group.rateUsedUntilMs = group.tenantRatesFromMs = context.elapsedMs;
    return [...each.sources].map(([at, source]) => [group.sourceAt(at) as Source, source] as const);
  });
  // The heap of a redriven job depends on the cursor.
  for (const [source, { value }] of sources) Object.assign(source, value);
  yield* restoreRows(context, shiftMs);
  let count = 0;
  for (const [source, values] of sources) {
    restoreSource(source, values);
    if (++count % restoredLanesPerTurn === 0) yield;
    for (const lane of values.lanes.values()) {
      restoreLane(source, lane, shiftMs);
      if (++count % restoredLanesPerTurn === 0) yield;
    }
    if (source.group.isQueue && source !== source.group.dead) restoreDiverted(source);
  }
}

/** Rows imply the spans of diverted jobs. */
function restoreDiverted(source: Source): void {
  let range = { from: 0, to: 0 };
  source.rows.visit(Math.min(source.cursor, lowestInLanes(source)), (offset, row) => {
    if (!source.group.rows.has(row, IS_DIVERTED)) return true;
    if (offset > range.to) {
      divertInMemory(source, range);
      range = { from: offset, to: offset };
    }
    range.to += 1;
    return true;
  });
  divertInMemory(source, range);
}

function restoreSource(source: Source, { spans }: StoredSource): void {
  const { group } = source;
  for (const kind of kindsOf(source)) {
    const set = spans[kind];
    if (set === undefined) continue;
    if (kind === "settled" || kind === "wanted") group[kind] = set;
    else source[kind] = set;
  }
  hideSpans(source, { from: 0, to: Infinity });
  group.context.spans.add(group.owner, spanCountOf(source));
  if (group.wanted.rangeCount > 0) group.wake();
}

function* restoreRows(context: Context, shiftMs: number): Generator<void, void> {
  const { table } = context;
  const { rows } = table;
  table.names.reserve(rows.size);
  // The held rows of a key are linked by their place, which is cheap only in that order.
  const keyed: number[] = [];
  let group: Group | undefined;
  for (let row = 0; row < rows.end; row++) {
    if (row % restoredRowsPerTurn === restoredRowsPerTurn - 1) yield;
    const state = rows.stateOf(row);
    if (state === "free") continue;
    if (group?.id !== rows.get(row, GROUP_ID)) group = context.groups.get(rows.get(row, GROUP_ID));
    assert(group !== undefined, "a group's rows are freed with it");
    if (shiftMs !== 0) shiftDueTime(rows, row, shiftMs);
    if (state === "redriven") {
      table.lastRedrive = Math.max(table.lastRedrive, rows.get(row, TIME_MS));
    }
    if (isHeld(state) && turnKeyOf(group, row) >= 0) keyed.push(row);
    else indexAll(group, row, 1);
  }
  for (const [at, row] of keyed.sort((one, other) => byPlace(rows, one, other)).entries()) {
    if (at % restoredRowsPerTurn === restoredRowsPerTurn - 1) yield;
    indexAll(context.groupOf(row), row, 1);
  }
}

function restoreLane(source: Source, value: LaneValue, shiftMs: number): void {
  const { group } = source;
  const lane = openLane(source, value.key, value.from);
  const row = value.key < 0 ? source.held.get(-1 - value.key) : undefined;
  const { heldKey } = value;
  if (heldKey !== undefined) {
    holdKey(lane, group.partitions[heldKey.partition] as Source, heldKey.key, 0);
  } else if (row !== undefined && value.count > 0) {
    unschedule(group, row);
    attach(lane, row);
  }
  source.pending += value.count - lane.count;
  lane.count = value.count;
  lane.hasHead = value.hasHead;
  lane.cancelledTo = value.cancelledTo;
  for (const offset of value.leasedLater ?? []) keepOffset(lane, offset);
  if (group.order === "key" && lane.known < lane.count) {
    const knownTo = (lane.later?.peekLast() ?? lane.from) + (lane.hasHead ? 1 : 0);
    lane.scanFrom = Math.max(knownTo, lane.cancelledTo);
    source.behind.add(lane);
  }
  restoreAttempt(lane, { ...value, sinceMs: shifted(value.sinceMs, shiftMs) });
}

/** Sets the attempts and the lease of the lane's first record, and puts the lane where it belongs. */
export function restoreAttempt(lane: Lane, value: LaneValue): void {
  const { group } = lane.source;
  lane.leasedTo = value.leasedTo;
  lane.suspectTo = value.suspectTo;
  lane.endedSerial = value.endedSerial;
  lane.sinceMs = value.sinceMs;
  lane.failures = value.failures;
  lane.expiries = value.expiries;
  lane.expiredProbes = value.expiredProbes;
  lane.isDoomed = value.isDoomed;
  if (value.lease === undefined) {
    requeue(lane);
    return;
  }
  const { serial, from, to, isProbe, grant } = value.lease;
  beginLease(lane, { serial, from, to, isProbe, grant: grantFor(group, grant) });
  group.ids.restored.set(lane, 0);
}
