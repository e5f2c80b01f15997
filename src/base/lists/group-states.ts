/** Helpers that the CLI and the console share to interpret a group description. */
import type { GroupLane, GroupLaneState, GroupSummary } from "../gen/messages.ts";

/** The number of keys whose first record is failing. Postponed records are excluded, because they wait on purpose. */
export function stuckKeysOf(group: Pick<GroupSummary, "waitingLanes" | "postponedLanes">): number {
  return group.waitingLanes - (group.postponedLanes ?? 0);
}

/** The lane's state. A 0.3 leader does not report it, so it is then inferred from the other fields. */
export function laneStateOf({ state, worker, failures, expiries }: GroupLane): GroupLaneState {
  if (state !== undefined) return state;
  if (worker !== null) return "running";
  return failures + expiries > 0 ? "failing" : "postponed";
}

/**
 * Returns how long a worker has spent on its current attempt to process the lane's records. A 0.3 leader does not
 * report this, so the total time of all attempts (`ageMs`) is used instead.
 */
export function runningMsOf({ state, worker, runningMs = 0, ageMs }: GroupLane): number {
  return state === undefined && worker !== null ? ageMs : runningMs;
}
