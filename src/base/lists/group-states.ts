/** Helpers that the CLI and the console share to interpret a group description. */
import type { GroupLane, GroupLaneState, GroupSummary } from "../gen/messages.ts";

/**
 * Returns the number of keys that are blocked because their oldest unfinished record has failed. A key that waits
 * because its record was deliberately postponed is not counted.
 */
export function stuckKeysOf(group: Pick<GroupSummary, "waitingLanes" | "postponedLanes">): number {
  return group.waitingLanes - (group.postponedLanes ?? 0);
}

/**
 * Returns the state of a lane (one key's unfinished records). A 0.3 leader does not send `state`, in which case the
 * state is inferred from the lane's other fields.
 */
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
