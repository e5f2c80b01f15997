/** The states that clients see for unfinished jobs. See `docs/internals/jobs.md`. */
import { knownBelow } from "./lanes.ts";
import type { Group, Lane, Source } from "./state.ts";
import { laneOfRow } from "./table/queries.ts";
import { EXPIRIES, NO_ROW } from "./table/rows.ts";

export type UnfinishedState = "waiting" | "delayed" | "active" | "retrying";

/** What only the driver knows about a group. */
export interface JobFacts {
  /** The number of records in [`from`, `to`) that are stored and not cancelled. It needs no read. */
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

/** Counts the group's unfinished jobs below the partitions' ends. The cost depends only on the number of lanes. */
export function countJobs(
  group: Group,
  endOf: (source: Source) => number,
  facts: JobFacts,
): Record<UnfinishedState, number> {
  const { heldCounts, postponedRows, rows } = group;
  const counts = {
    waiting: heldCounts.redriven + heldCounts.postponed - postponedRows.size,
    delayed: postponedRows.size,
    active: 0,
    retrying: heldCounts.retrying,
  };
  for (const source of group.sources) {
    for (const lane of source.lanes.values()) {
      if (lane.row !== NO_ROW) {
        counts[rows.stateOf(lane.row) === "retrying" ? "retrying" : "waiting"] -= 1;
      }
      // With this order, a lane does not list its offsets, and its `count` is an estimate.
      const isSpan = group.order === "partition" && !lane.isHeld;
      const from = waitingFrom(lane, facts);
      const started = isSpan ? facts.countRecords(source, lane.from, from) : knownBelow(lane, from);
      counts[headStateOf(lane)] += started;
      counts.waiting += isSpan
        ? facts.countRecords(source, from, source.cursor)
        : lane.count - started;
    }
    if (source !== group.dead) {
      counts.waiting += facts.countRecords(source, source.cursor, endOf(source));
    }
  }
  return counts;
}
