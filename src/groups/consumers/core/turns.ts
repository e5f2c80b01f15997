/**
 * Lets the tenants of a partition take turns. A tenant's job is *diverted*: it waits in its row, and the cursor passes
 * over its record. All jobs that the cursor finds share one turn.
 */
import { close, hasCapacityForHeld, openFor } from "./held-jobs.ts";
import { leaveLane, lowestInLanes, requeue } from "./lanes.ts";
import { unlink } from "./list.ts";
import { makeReady, park } from "./ready.ts";
import type { Budget, SourceRecords } from "./records.ts";
import { releaseIds } from "./running-ids.ts";
import { removeSpan } from "./spans.ts";
import type { Group, Lane, Source } from "./state.ts";
import { offsetOf, sourceOf } from "./table/queries.ts";
import { MOVED } from "./table/table.ts";
import { divert, divertEarly, mark, rowFor } from "./table/transitions.ts";
import { forgetIdleTenants, hasTurns } from "./tenants.ts";
import { isAtLimit, type Throttle } from "./throttle.ts";

/**
 * The result of looking for a lane: `again` after some progress, `reading` if the answer depends on a read, and
 * undefined if there is no lane.
 */
export type Step = Lane | "again" | "reading" | undefined;

/** The cursor diverts this many jobs in one turn, so that it gets ahead of the workers and finds other tenants. */
const DIVERTED_PER_TURN = 64;

/** Returns the next lane of the source, which is in one of the group's lists. `others` finds one without a tenant. */
export function nextInTurn(
  { turns, group }: Source,
  poll: Throttle,
  recordsOf: (source: Source) => SourceRecords,
  budget: Budget,
  others: () => Step,
): Step {
  const hasTenants = turns !== undefined && turns.first !== turns.last;
  if (!hasTenants || !hasCapacityForHeld(group)) return others();
  // The loop has gone around the ring when the turn without a tenant comes up a second time.
  let hasAsked = false;
  for (let turn = turns.first; turn !== undefined; turn = turns.first) {
    const { tenant, heap } = turn;
    if (tenant === undefined) {
      if (hasAsked) break;
      hasAsked = true;
      const step = others();
      // A cursor can spend many rounds on one key's backlog, and the tenants must not wait for that.
      if (typeof step !== "string" || budget.steps <= 0) turns.push(turn);
      if (step !== undefined) return step;
    } else if (heap === undefined || isAtLimit(group, tenant, poll)) {
      unlink(turn);
      if (--budget.steps <= 0) return "again";
    } else {
      const row = heap.first;
      const records = recordsOf(sourceOf(group, row));
      const offset = offsetOf(group, row);
      if (offset < records.end && records.recordAt(offset, "front") === undefined) return "reading";
      if (offset >= records.end) {
        // The job is behind an open transaction. The tenant's retries are not.
        if (heap === turn.waiting && turn.due?.size) turn.isRetryNext = true;
        else turns.push(turn);
        continue;
      }
      turns.push(turn);
      const lane = openFor(group, row);
      makeReady(lane);
      turn.isRetryNext = heap === turn.waiting;
      if (!lane.isSuspect) return lane;
      // A poll decides about probes before it looks for lanes.
      group.wake();
      return "again";
    }
  }
  return undefined;
}

/** Returns true, and takes the lane off its list, if the limits of its tenant allow no lease now. */
export function parkAtLimit(lane: Lane, poll: Throttle): boolean {
  const { tenant } = lane;
  if (tenant === undefined || !isAtLimit(lane.source.group, tenant, poll)) return false;
  park(lane, tenant);
  releaseIds(lane);
  return true;
}

/** Diverts a job that reached the front of a lane, because it had no row or could not be diverted when it was added. */
export function divertHead(lane: Lane, tenant: number): void {
  const { home } = lane;
  const row = rowFor(lane);
  if (lane.isHeld) close(lane);
  divert(home.group, row, tenant);
  if (!lane.isHeld) {
    leaveLane(lane);
    requeue(lane);
  }
  let others = home.turns?.last;
  // The turn of the jobs without a tenant has just moved to the end, and this job's tenant may have joined behind it.
  if (others?.tenant !== undefined) others = others.previous;
  const keepsTurn = ++home.group.visitLanes % DIVERTED_PER_TURN !== 0;
  if (keepsTurn && others !== undefined && others.tenant === undefined) home.turns?.unshift(others);
}

/** Diverts the jobs ahead of the cursor, after the group has become a queue's or was reset. */
export function divertQueued(group: Group): void {
  for (const source of hasTurns(group) ? group.partitions : []) {
    source.visibleKeys = undefined;
    let isInOrder = source.replayedTo === 0 && source.pending === source.heldLaneCount;
    for (const row of source.queuedForTenants === 0 ? [] : source.rows.values(source.cursor)) {
      if (!divertEarly(group, row, isInOrder)) isInOrder = false;
      else if (group.rows.stateOf(row) === "waiting") mark(group, row, MOVED);
    }
  }
}

/** Frees what the turns no longer need. */
export function tidyTurns(group: Group): void {
  forgetIdleTenants(group);
  for (const source of group.partitions) {
    if (source.diverted.rangeCount + source.replayedTo === 0) continue;
    const passed = Math.min(source.cursor, lowestInLanes(source));
    removeSpan(source, "diverted", { from: 0, to: passed });
    if (source.replayedTo === 0 || passed < source.replayedTo) continue;
    source.replayedTo = 0;
    group.context.changes.source(source);
  }
}

/** Whether a tenant has a job that needs only a worker. */
export function hasReadyTenants({ sourcesWithTurns }: Group): boolean {
  for (const { turns } of sourcesWithTurns) {
    for (let turn = turns?.first; turn !== undefined; turn = turn.next) {
      if (turn.heap !== undefined) return true;
    }
  }
  return false;
}
