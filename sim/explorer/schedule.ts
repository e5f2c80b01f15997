export const PHASES = ["before", "after"] as const;
export const OUTCOMES = ["resume", "crash", "EIO", "ENOSPC"] as const;

/** Whether a call is held before or after its effect. */
export type Phase = (typeof PHASES)[number];
/** What happens to the held call once the second operation has finished or is blocked. */
export type Outcome = (typeof OUTCOMES)[number];

/** One overlap of two operations. The same schedule always makes the same calls. */
export interface Schedule {
  readonly state: string;
  readonly first: string;
  readonly second: string;
  /** The call of the first operation that is held, counted from 1. */
  readonly call: number;
  readonly phase: Phase;
  readonly outcome: Outcome;
  /** The call of the second operation that is held too; 0 for none. */
  readonly secondCall: number;
  /** Decides the rest, such as the kind of crash and what follows the overlap. */
  readonly seed: number;
}

export function formatSchedule(schedule: Schedule): string {
  const { state, first, second, call, phase, outcome, secondCall, seed } = schedule;
  return [state, first, second, call, phase, outcome, secondCall, seed].join(":");
}

/** Returns undefined unless the text has the form of `formatSchedule`. */
export function parseSchedule(text: string): Schedule | undefined {
  const fields = /^([\w-]+):([\w-]+):([\w-]+):(\d+):(\w+):(\w+):(\d+):(\d+)$/.exec(text) ?? [];
  const phase = PHASES.find((each) => each === fields[5]);
  const outcome = OUTCOMES.find((each) => each === fields[6]);
  if (phase === undefined || outcome === undefined) return undefined;
  return {
    state: String(fields[1]),
    first: String(fields[2]),
    second: String(fields[3]),
    call: Number(fields[4]),
    phase,
    outcome,
    secondCall: Number(fields[7]),
    seed: Number(fields[8]),
  };
}
