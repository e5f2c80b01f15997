/**
 * Lets the jobs with one id take turns in a group. A lane *holds* the ids of its leased records, and a lane whose first
 * record has a held id waits in that id's queue.
 *
 * Nothing is stored. A new leader reads the records of its restored leases before it leases another job with an id.
 * If such a record no longer exists, its handler is aborted as soon as a job waits for it.
 */
import { hashBytes, JOB_ID_HEADER, occurrenceOf, SCHEDULE_HEADER } from "#base";
import type { LeasedRecord } from "#base";
import * as limits from "./limits.ts";
import { List } from "./list.ts";
import { makeReady } from "./ready.ts";
import { holeAt } from "./records.ts";
import type { Budget, SourceRecords } from "./records.ts";
import type { Group, HeldId, IdTurns, Lane, RunningIds, Source } from "./state.ts";

type RecordsOf = (source: Source) => SourceRecords;

/**
 * The hash of the record's job id, or of its schedule's id unless that allows overlap. Two ids with the same hash merely
 * take turns too.
 */
export function idOf({ headers }: LeasedRecord): number | undefined {
  for (let at = headers.length - 1; at >= 0; at--) {
    const header = headers[at];
    const schedule = header?.key === SCHEDULE_HEADER ? occurrenceOf(header.value) : undefined;
    if (schedule !== undefined && schedule.overlap !== "allow") {
      const name = Buffer.from(`${SCHEDULE_HEADER} ${schedule.id}`);
      return hashBytes(name, 0, name.length);
    }
    if (header?.key !== JOB_ID_HEADER) continue;
    const { value } = header;
    return value === null || value.length === 0 ? undefined : hashBytes(value, 0, value.length);
  }
  return undefined;
}

/**
 * Makes the lane hold the id of its first record, unless another job with that id must run first. With `waits`, the
 * lane has been moved to a queue. With `reading`, it has not, and the group will be woken. A lower `rank` is more
 * urgent.
 */
export function takeId(
  lane: Lane,
  id: number,
  rank: number,
  recordsOf: RecordsOf,
  budget: Budget,
): "runs" | "waits" | "reading" {
  const { ids } = lane.source.group;
  const restored = readRestored(ids, recordsOf, budget);
  if (restored === "reading") return restored;
  if (restored === "unknown") {
    ids.blocked.push(lane);
    return "waits";
  }
  const turns = ids.turns.get(id);
  if (turns !== undefined && turns.next?.lane !== lane && rank >= (turns.next?.rank ?? 0)) {
    queueOf(turns, rank).push(lane);
    return "waits";
  }
  hold(lane, lane.from, id);
  return "runs";
}

/** Holds the id of a further record of a run, if it has one. Returns false if the run must end before that record. */
export function takeIdInRun(lane: Lane, record: LeasedRecord): boolean {
  const id = idOf(record);
  if (id === undefined) return true;
  const { ids } = lane.source.group;
  if (!knowsAll(ids) || ids.turns.has(id)) return false;
  hold(lane, record.offset, id);
  return true;
}

/** Frees the ids of the lane's records below `to`, whose handlers have returned. */
export function releaseIdsBelow(lane: Lane, to: number): void {
  const { heldIds, source } = lane;
  const { ids } = source.group;
  if (ids.gone.size > 0 && (ids.gone.get(lane) ?? to) < to) {
    ids.gone.delete(lane);
    ids.restored.set(lane, to);
    source.group.wake();
  }
  if (heldIds === undefined) return;
  while ((heldIds[0]?.offset ?? to) < to) {
    const { turns } = heldIds.shift() as HeldId;
    if (--turns.holders === 0) wakeNext(ids, turns);
  }
  if (heldIds.length === 0) lane.heldIds = undefined;
}

/** Frees the lane's ids and its reservation. Call it whenever a lane without a lease changes or stops being ready. */
export function releaseIds(lane: Lane): void {
  const { ids } = lane.source.group;
  if (!knowsAll(ids) && (ids.restored.delete(lane) || ids.gone.delete(lane))) unblockIfKnown(ids);
  if (lane.heldIds !== undefined) releaseIdsBelow(lane, Infinity);
  const turns = ids.reserved.size === 0 ? undefined : ids.reserved.get(lane);
  if (turns === undefined) return;
  ids.reserved.delete(lane);
  wakeNext(ids, turns);
}

/** The restored lease whose unknown id is keeping other jobs waiting, if there is one. */
export function blockerOfIds({ ids: { blocked, restored, gone } }: Group): Lane | undefined {
  return blocked.first && (gone.keys().next().value ?? restored.keys().next().value);
}

/** Whether jobs are waiting for the lane's lease, because they could have the id of a record that is gone. */
export function blocksIds(lane: Lane): boolean {
  const { blocked, gone } = lane.source.group.ids;
  return blocked.first !== undefined && gone.has(lane);
}

/** Tries again to read the restored leases that are blocking other jobs. */
export function retryBlockedIds({ ids }: Group, recordsOf: RecordsOf, budget: Budget): void {
  if (ids.blocked.first !== undefined) readRestored(ids, recordsOf, budget);
}

function hold(lane: Lane, offset: number, id: number): void {
  const { ids } = lane.source.group;
  let turns = ids.turns.get(id);
  if (turns === undefined) {
    turns = { id, holders: 0, next: undefined, queues: undefined };
    ids.turns.set(id, turns);
  }
  const { next } = turns;
  if (next !== undefined) {
    turns.next = undefined;
    ids.reserved.delete(next.lane);
    if (next.lane !== lane) queueOf(turns, next.rank).unshift(next.lane);
  }
  turns.holders += 1;
  if (lane.heldIds === undefined) lane.heldIds = [{ offset, turns }];
  else lane.heldIds.push({ offset, turns });
}

/** Wakes only one lane, because waking all of them after each job would take quadratic time. */
function wakeNext(ids: RunningIds, turns: IdTurns): void {
  const rank = turns.queues?.findIndex((queue) => queue?.first !== undefined) ?? -1;
  const lane = rank < 0 ? undefined : turns.queues?.[rank]?.first;
  if (lane === undefined) {
    ids.turns.delete(turns.id);
    return;
  }
  turns.next = { lane, rank };
  ids.reserved.set(lane, turns);
  wake(lane);
}

function knowsAll({ restored, gone }: RunningIds): boolean {
  return restored.size + gone.size === 0;
}

function unblockIfKnown(ids: RunningIds): void {
  while (knowsAll(ids) && ids.blocked.first !== undefined) wake(ids.blocked.first);
}

function readRestored(
  ids: RunningIds,
  recordsOf: RecordsOf,
  budget: Budget,
): "known" | "unknown" | "reading" {
  const { restored, gone } = ids;
  if (knowsAll(ids)) return "known";
  for (const [lane, from] of restored) {
    const { group } = lane.source;
    const records = recordsOf(lane.source);
    for (const offset of leasedOffsets(lane, from)) {
      restored.set(lane, offset);
      if (--budget.steps < 0) {
        group.wake();
        return "reading";
      }
      const found = records.recordAt(offset, "front");
      if (found === undefined) return "reading";
      if (found.kind === "unreadable") {
        group.wakeAt(group.context.nowMs + limits.unreadableRetryMs);
        return "unknown";
      }
      if (found.kind === "gone") {
        // The record of a diverted job is hidden, so its offset always looks like a gap.
        const mayBeGap = records.isCompacted !== true && !lane.isHeld;
        if (mayBeGap && holeAt(records, offset, "front").isGap) continue;
        gone.set(lane, offset);
        break;
      }
      const id = idOf(found.record);
      if (id !== undefined) hold(lane, offset, id);
    }
    restored.delete(lane);
  }
  unblockIfKnown(ids);
  return gone.size === 0 ? "known" : "unknown";
}

function queueOf(turns: IdTurns, rank: number): List<Lane> {
  return ((turns.queues ??= [])[rank] ??= new List());
}

function wake(lane: Lane): void {
  makeReady(lane);
  lane.source.group.wake();
}

/** The offsets from `start` on that the lane's worker may be handling. With `order: "partition"`, they include gaps. */
function* leasedOffsets(lane: Lane, start: number): Generator<number, void> {
  const { lease } = lane;
  if (lease === undefined) return;
  // The late result of an expired lease can finish all records while this lease's handler is still running.
  const from = Math.min(lane.from, lease.to - 1);
  if (lane.isRange) {
    for (let offset = Math.max(from, start); offset < lease.to; offset++) yield offset;
  } else {
    yield* [from, ...(lane.laterBelow(lease.to) ?? [])].filter((offset) => offset >= start);
  }
}
