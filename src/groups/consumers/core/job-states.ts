/** Derives the states of a lane's records. See "The model" in `docs/internals/job-ids.md`. */
import { isPostponed, knownBelow, waitsForAttempt } from "./lanes.ts";
import { within, without } from "./ranges.ts";
import type { Lane, Source } from "./state.ts";
import type { Ranges } from "./values.ts";

export type UnfinishedState = "waiting" | "delayed" | "active" | "retrying";

/** What only the driver knows about a group. */
export interface JobFacts {
  /** The number of records that are stored at these offsets. It needs no read. */
  countRecords(source: Source, offsets: Ranges): number;
  /** The lane's records below this offset have been handled, and their results wait for room. */
  handledTo(lane: Lane): number;
}

/** The state of the lane's first record. A postponed record is waiting again once it is due. */
export function headStateOf(lane: Lane): UnfinishedState {
  if (lane.from < (lane.lease?.to ?? 0)) return "active";
  // A job stays active until its dead letter or its outputs are written.
  if (lane.isDoomed || lane.list === lane.source.group.deferred) return "active";
  if (isPostponed(lane)) return waitsForAttempt(lane) ? "delayed" : "waiting";
  return lane.failures + lane.expiries === 0 ? "waiting" : "retrying";
}

/** The lane's records from this offset on are waiting. The earlier ones have the state of its first record. */
export function waitingFrom(lane: Lane, facts: JobFacts): number {
  if (headStateOf(lane) === "waiting") return lane.from;
  return Math.max(lane.from + 1, lane.lease?.to ?? 0, facts.handledTo(lane));
}

/** The offsets in [`from`, `to`) that are neither cancelled nor left out of a redrive. */
export function wantedIn(source: Source, from: number, to: number): Ranges {
  const { choice, dead } = source.group;
  const chosen = source === dead ? choice?.redriven : undefined;
  const wanted = within(chosen ?? [{ from, to }], from, to);
  const cancelled = source.cancelled?.within(from, to);
  return cancelled === undefined ? wanted : without(wanted, cancelled);
}

/** Adds the source's unfinished records below `end` to `counts`. The cost does not depend on the unread records. */
export function countJobs(
  source: Source,
  end: number,
  facts: JobFacts,
  counts: Record<UnfinishedState, number>,
): void {
  const countIn = (from: number, to: number): number =>
    facts.countRecords(source, wantedIn(source, from, to));
  // With this order, a lane does not list its offsets, and its `count` is an estimate.
  const isSpan = source.group.order === "partition";
  for (const lane of source.lanes.values()) {
    const from = waitingFrom(lane, facts);
    const started = isSpan ? countIn(lane.from, from) : knownBelow(lane, from);
    counts[headStateOf(lane)] += started;
    counts.waiting += isSpan ? countIn(from, source.cursor) : lane.count - started;
  }
  counts.waiting += countIn(source.cursor, end);
}
