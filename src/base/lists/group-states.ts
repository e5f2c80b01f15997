/** How the command line and the console read the description of a group. */
import type { GroupLane, GroupLaneState, GroupSummary } from "../gen/messages.ts";

/** The keys whose first record is failing. A postponed record waits on purpose. */
export function stuckKeysOf(group: Pick<GroupSummary, "waitingLanes" | "postponedLanes">): number {
  return group.waitingLanes - (group.postponedLanes ?? 0);
}

/** A leader of release 0.3 does not name the state. */
export function laneStateOf({ state, worker, failures, expiries }: GroupLane): GroupLaneState {
  if (state !== undefined) return state;
  if (worker !== null) return "running";
  return failures + expiries > 0 ? "failing" : "postponed";
}

/** How long the current attempt has run. A 0.3 leader reports only the time of all attempts together. */
export function runningMsOf({ state, worker, runningMs = 0, ageMs }: GroupLane): number {
  return state === undefined && worker !== null ? ageMs : runningMs;
}
