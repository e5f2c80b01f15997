/** The states that clients see for unfinished jobs. See `docs/internals/jobs.md`. */
import { knownAt, knownBelow } from "./lanes.ts";
import type { Group, Lane, Source } from "./state.ts";
import { laneOfRow, rowOfHead } from "./table/queries.ts";
import { EXPIRIES, NEXT, NO_ROW, TENANT, TIME_MS } from "./table/rows.ts";

export type UnfinishedState = "waiting" | "delayed" | "active" | "retrying";

/** What only the driver knows about a group. */
export interface JobFacts {
  /** The number of records in [`from`, `to`) that are stored and not hidden. It needs no read. */
  countRecords(source: Source, from: number, to: number): number;
  /** The lane's records below this offset have been handled, and their results wait for room. */
  handledTo(lane: Lane): number;
}

/** The state of the lane's first record.  A postponed job has a lane only once it is due, and is then waiting. */
export function headStateOf(lane: Lane): UnfinishedState {
  if (lane.from < (lane.lease?.to ?? 0)) return "active";
  // A job stays active until its dead letter or its outputs are written.
  if (lane.isDoomed || lane.list === lane.source.group.deferred) return "active";
  return lane.failures + lane.expiries === 0 || isPostponed(lane) ? "waiting" : "retrying";
}

/** Whether the lane's job last ended by postponing itself. */
export function isPostponed({ row, expiries, isDoomed, source: { group } }: Lane): boolean {
  if (row === NO_ROW || isDoomed) return false;
  return group.rows.stateOf(row) === "postponed" && group.rows.get(row, EXPIRIES) === expiries;
}

export function heldStateOf(group: Group, row: number): UnfinishedState {
  const lane = laneOfRow(group, row);
  if (lane !== undefined) return headStateOf(lane);
  if (group.rows.stateOf(row) === "retrying") return "retrying";
  return group.postponedRows.has(row) ? "delayed" : "waiting";
}

/** The lane's records from this offset on are waiting. The earlier ones have the state of its first record. */
export function waitingFrom(lane: Lane, facts: JobFacts): number {
  if (headStateOf(lane) === "waiting") return lane.from;
  return Math.max(lane.from + 1, lane.lease?.to ?? 0, facts.handledTo(lane));
}

/** The lowest offset that may have a waiting job outside a row, and since when the oldest held one has been waiting. */
export function firstWaiting(
  source: Source,
  facts: JobFacts,
  lowest: number,
): { offset: number; heldSinceMs: number } {
  const { group, partition, lanes, hidden, cursor } = source;
  const { rows, tenants } = group;
  let offset = hidden.skip(Math.max(cursor, lowest));
  const held = [source.redriven.first, source.due.first];
  for (const { turns } of tenants.values()) held.push(turns[partition]?.waiting.first ?? NO_ROW);
  for (const lane of lanes.values()) {
    if (lane.followers !== undefined) held.push(lane.followers.first);
    // Only the first held job of a key is in a heap or a lane. The others follow it in a ring.
    const behind = lane.row === NO_ROW ? NO_ROW : rows.get(lane.row, NEXT);
    if (behind !== lane.row && rows.stateOf(behind) !== "postponed") held.push(behind);
    const from = waitingFrom(lane, facts);
    const at = knownBelow(lane, from);
    if (at >= lane.count) continue;
    if (lane.isHeld) held.push(lane.row);
    else offset = Math.min(offset, at < lane.known ? knownAt(lane, at) : from);
  }
  const sinceOf = (row: number): number =>
    row === NO_ROW || rows.stateOf(row) === "retrying" ? Infinity : rows.get(row, TIME_MS);
  return {
    offset,
    heldSinceMs: held.reduce((least, row) => Math.min(least, sinceOf(row)), Infinity),
  };
}

/** Counts the group's unfinished jobs below the partitions' ends. The cost depends only on the number of lanes. */
export function countJobs(
  group: Group,
  endOf: (source: Source) => number,
  facts: JobFacts,
): Record<UnfinishedState, number> {
  const { heldCounts, postponedRows, rows } = group;
  const counts = {
    waiting: heldCounts.waiting + heldCounts.redriven + heldCounts.postponed - postponedRows.size,
    delayed: postponedRows.size,
    active: 0,
    retrying: heldCounts.retrying,
  };
  for (const source of group.sources) {
    for (const lane of source.lanes.values()) {
      if (lane.row !== NO_ROW) {
        counts[rows.stateOf(lane.row) === "retrying" ? "retrying" : "waiting"] -= 1;
      }
      const { isRange } = lane;
      const from = waitingFrom(lane, facts);
      const started = isRange
        ? facts.countRecords(source, lane.from, from)
        : knownBelow(lane, from);
      counts[headStateOf(lane)] += started;
      counts.waiting += isRange
        ? facts.countRecords(source, from, source.cursor)
        : lane.count - started;
    }
    if (source !== group.dead) {
      counts.waiting += facts.countRecords(source, source.cursor, endOf(source));
    }
  }
  return counts;
}

/** Like `countJobs`, for the jobs of one tenant. `owner` has the topic's ids, and so the rows of its delayed jobs. */
export function countJobsOfTenant(
  group: Group | undefined,
  owner: Group | undefined,
  tenant: number,
): Record<UnfinishedState | "dead", number> {
  const known = (group ?? owner)?.tenants.get(tenant)?.counts;
  const { all = 0, delayed = 0, retrying = 0 } = known ?? {};
  const dead = group?.deadByTenant.get(tenant) ?? 0;
  const counts = { waiting: all - delayed - retrying, delayed, active: 0, retrying, dead };
  if (group === undefined) return counts;
  const { rows, sources } = group;
  for (const { lanes } of sources) {
    for (const lane of lanes.values()) {
      const row = lane.hasHead ? rowOfHead(lane) : NO_ROW;
      if (row === NO_ROW || rows.get(row, TENANT) !== tenant) continue;
      counts[rows.stateOf(row) === "retrying" ? "retrying" : "waiting"] -= 1;
      counts[headStateOf(lane)] += 1;
    }
  }
  return counts;
}
