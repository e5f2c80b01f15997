/** Checks the state in memory, and describes it so that two leaders can be compared. */
import assert from "node:assert/strict";
import { kindsOf, spanCountOf, spansOf } from "../spans.ts";
import type { Context, Group, Lane, Source } from "../state.ts";
import { byPlace, isFirstOfKey } from "../table/indexes.ts";
import {
  copyOf,
  homeOf,
  laneOfRow,
  newestWith,
  offsetOf,
  rowNamed,
  sourceOf,
} from "../table/queries.ts";
import { turnKeyOf } from "../table/table.ts";
import * as field from "../table/rows.ts";
import { isHeld, NO_ROW } from "../table/rows.ts";
import { TENANT_ROWS, tenantOf } from "../tenants.ts";

function rowsOf({ id, rows }: Group): number[] {
  return Array.from({ length: rows.end }, (_, row) => row).filter(
    (row) => rows.stateOf(row) !== "free" && rows.get(row, field.GROUP_ID) === id,
  );
}

function sum<Item>(items: Iterable<Item>, sizeOf: (item: Item) => number | boolean): number {
  return [...items].reduce((total, item) => total + Number(sizeOf(item)), 0);
}

/** Recomputes each index and counter from the rows and the lanes. Call it between entries. */
export function checkIndexes(context: Context): void {
  const { table, groups, spans, lanes } = context;
  const { rows } = table;
  const all = [...groups.values()].flatMap(rowsOf);
  const sources = [...groups.values()].flatMap((group) => group.sources);
  const evictable = sum(groups.values(), checkGroup);
  const pointers = (row: number): number =>
    Number(rows.get(row, field.ERROR) >= 0) + Number(copyOf(context.groupOf(row), row) >= 0);
  assert.equal(rows.size, all.length, "each row has a group");
  const charged =
    all.length - evictable + TENANT_ROWS * sum(groups.values(), ({ tenants }) => tenants.size);
  assert.equal(table.byTopic.total, charged, "the other rows count for a topic");
  assert.equal(table.byOwner.total, charged, "the other rows count for an owner");
  assert.equal(table.heldRecords, sum(all, pointers), "errors and copies are counted");
  assert.equal(spans.total, sum(sources, spanCountOf), "spans are counted");
  assert.equal(
    lanes.total,
    sum(groups.values(), ({ laneCount }) => laneCount),
    "lanes are counted",
  );
}

/** Returns the number of rows that can be evicted. */
function checkGroup(group: Group): number {
  const { rows, sources, partitions, endedRows, deadRows, followedRows } = group;
  const all = rowsOf(group);
  const held = all.filter((row) => isHeld(rows.stateOf(row)));
  const lanes = sources.flatMap((source) => [...source.lanes.values()]);
  for (const row of all) checkRow(group, row);
  const sleeping = sum(held, (row) => checkHeld(group, row));
  for (const source of sources) checkSource(source, held);
  for (const [state, count] of Object.entries(group.heldCounts)) {
    assert.equal(
      count,
      sum(held, (row) => rows.stateOf(row) === state),
      `${state} rows`,
    );
  }
  const heaps = [group.retryingRows, group.postponedRows];
  for (const { due, redriven } of partitions) heaps.push(due, redriven);
  for (const [id, { turns, counts, leaseCount }] of group.tenants) {
    for (const turn of turns) {
      heaps.push(...[turn?.waiting, turn?.due].flatMap((heap) => heap ?? []));
    }
    const own = all.filter(
      (row) => rows.get(row, field.TENANT) === id && field.isUnfinished(rows.stateOf(row)),
    );
    const delayed = sum(
      own,
      (row) => rows.stateOf(row) === "delayed" || group.postponedRows.has(row),
    );
    const retrying = sum(own, (row) => rows.stateOf(row) === "retrying");
    assert.deepEqual(counts, { all: own.length, delayed, retrying }, "a tenant's jobs are counted");
    const leased = sum(
      lanes,
      ({ tenant, lease }) => tenant?.counts === counts && lease !== undefined,
    );
    assert.equal(leaseCount, leased, "a tenant's leases are counted");
  }
  const evictable = [endedRows, deadRows, followedRows];
  const isPlaced = (row: number): boolean => rows.get(row, field.OFFSET) >= 0;
  const hasLetter = (row: number): boolean =>
    rows.has(row, field.HAS_LETTER) && rows.stateOf(row) !== "discarded";
  const followers = sum(lanes, (lane) => lane.followers?.size ?? 0);
  const counts = {
    rows: [group.rowCount, all.length],
    scheduled: [sum(heaps, ({ size }) => size) + followers, sleeping],
    evictable: [
      sum(evictable, ({ size }) => size),
      sum(all, (row) => evictable.some((heap) => heap.has(row))),
    ],
    placed: [
      group.pendingRows.size + sum(partitions, (each) => each.rows.size),
      sum(all, isPlaced),
    ],
    letters: [group.dead.rows.size, sum(all, hasLetter)],
    held: [sum(sources, (each) => each.held.size), held.length],
    lanes: [group.laneCount, lanes.length],
    heldLanes: [group.heldLaneCount, sum(lanes, (lane) => lane.isHeld)],
    leases: [group.leaseCount, sum(lanes, ({ lease }) => lease !== undefined)],
  };
  for (const [name, [kept, counted]] of Object.entries(counts)) assert.equal(kept, counted, name);
  return sum(evictable, ({ size }) => size);
}

function checkRow(group: Group, row: number): void {
  const { rows } = group;
  const state = rows.stateOf(row);
  const offset = rows.get(row, field.OFFSET);
  const byOffset = rows.has(row, field.IS_APPENDED) ? homeOf(group, row).rows : group.pendingRows;
  if (offset >= 0) assert.equal(byOffset.get(offset), row, "a job has one row");
  if (rows.has(row, field.HAS_NAME)) {
    const key = rows.nameOf(row);
    assert.ok(group.ownsIds, "only the owner has names");
    assert.equal(rowNamed(group, { key, ticket: rows.get(row, field.TICKET) }), row);
    assert.equal(newestWith(group, key) === row, rows.has(row, field.IS_NEWEST));
  }
  assert.equal(group.deadRows.has(row), state === "dead");
  assert.equal(group.endedRows.has(row), state !== "dead" && !field.isUnfinished(state));
  const isNeeded = [field.HAS_ID, field.HAS_FAILED, field.IS_CANCELLING].some((flag) =>
    rows.has(row, flag),
  );
  assert.equal(group.context.table.cancelling.has(row), rows.has(row, field.IS_CANCELLING));
  assert.equal(group.followedRows.has(row), state === "queued" && !isNeeded);
}

/** Returns whether the row is in a heap. */
function checkHeld(group: Group, row: number): boolean {
  const { rows, context } = group;
  const { due, redriven, lanes } = homeOf(group, row);
  const followers = lanes.get(rows.get(row, field.KEY_HASH))?.followers;
  const isAsleep = group.retryingRows.has(row) || group.postponedRows.has(row);
  const turn = tenantOf(group, row)?.turns[rows.get(row, field.PARTITION)];
  const isInHeap =
    isAsleep || [due, redriven, followers, turn?.waiting, turn?.due].some((heap) => heap?.has(row));
  const isFirst = isFirstOfKey(group, row);
  assert.equal(sourceOf(group, row).held.get(offsetOf(group, row)), row);
  assert.equal(isInHeap, isFirst && !laneOfRow(group, row), "a key's first held job is scheduled");
  assert.ok(isFirst || byPlace(rows, rows.get(row, field.PREVIOUS), row) <= 0, "sorted by place");
  assert.equal(rows.get(rows.get(row, field.NEXT), field.PREVIOUS), row, "linked both ways");
  if (isAsleep) {
    const dueAtMs = context.endOfWait(Math.max(0, rows.get(row, field.TIME_MS) - context.wallMs));
    assert.ok(group.wakeAtMs <= dueAtMs, "a timer wakes a sleeping job");
  }
  return isInHeap;
}

function checkSource(source: Source, held: readonly number[]): void {
  const { group, lanes } = source;
  const own = held.filter((row) => homeOf(group, row) === source);
  const keys = new Set(own.map((row) => turnKeyOf(group, row)).filter((key) => key >= 0));
  assert.equal(source.heldKeys, keys.size, "keys with held jobs are counted");
  assert.equal(
    source.pending,
    sum(lanes.values(), ({ count }) => count),
    "pending records",
  );
  assert.equal(
    source.heldLaneCount,
    sum(lanes.values(), (lane) => lane.isHeld),
    "held lanes",
  );
  assert.equal(group.dueSources.has(source), source.due.size > 0, "due jobs are found");
  for (const { row, from, hasHead, isHeld: isOwnLane } of lanes.values()) {
    if (row !== NO_ROW) assert.equal(source.held.get(from), row, "a lane has its job's row");
    else if (hasHead && !isOwnLane) assert.equal(source.held.get(from), undefined, "one place");
  }
}

/** Everything that a new leader must restore. */
export function snapshotOf({ groups, table }: Context): unknown {
  return {
    clusters: [...table.rows.clusters],
    groups: new Map([...groups].map(([id, group]) => [id, snapshotOfGroup(group)])),
  };
}

function snapshotOfGroup(group: Group): unknown {
  const { name, order, epoch, isPaused, ownsIds, isQueue, isRetired, rows } = group;
  return {
    value: { name, order, epoch, isPaused, ownsIds, isQueue, isRetired },
    forgotten: [group.forgottenAddedMs, group.forgottenIndex],
    totals: { ...group.totals },
    rows: rowsOf(group).map((row) => `${row} ${Buffer.from(rows.encode(row)).toString("hex")}`),
    revived: new Map([...group.revived].map(([id, jobs]) => [id, new Set(jobs)])),
    sources: group.sources.map((source) => ({
      value: [source.cursor, source.skipped, source.deadBelow, source.lettersTopicId],
      spans: kindsOf(source).map((kind) =>
        spansOf(source, kind).within(kind === "diverted" ? source.cursor : 0),
      ),
      lanes: [...source.lanes.values()].filter(isStored).map(textOfLane).sort(),
    })),
  };
}

/** The lane of a held job need not be stored while its row says the same. */
function isStored({ row, lease, isDoomed, expiries, source }: Lane): boolean {
  if (row === NO_ROW || lease !== undefined || isDoomed) return true;
  return expiries !== source.group.rows.get(row, field.EXPIRIES);
}

/** Omits `hasHead`, because the scanner sets it in memory without storing it immediately. */
function textOfLane(lane: Lane): string {
  const { key, count, leasedTo, suspectTo, endedSerial, sinceMs, row, lease } = lane;
  const cancelledTo = Math.max(lane.cancelledTo, lane.storedFrom ?? lane.from);
  return JSON.stringify([
    { key, count, leasedTo, suspectTo, endedSerial, sinceMs, cancelledTo, row },
    [lane.storedFrom ?? lane.from, lane.failures, lane.expiries, lane.expiredProbes, lane.isDoomed],
    lane.isHeld && [lane.home.partition, lane.turnKey],
    lease && [lease.serial, lease.from, lease.to, lease.isProbe, lease.grant.worker],
  ]);
}
