import { invalid } from "../errors.ts";
import { describeValue } from "../input/describe-value.ts";

/** The states whose jobs `cancelJobs` can stop. */
export type CancellableState = "waiting" | "delayed" | "retrying" | "dead";

const STATES: readonly CancellableState[] = ["waiting", "delayed", "retrying", "dead"];

/** Throws `INVALID_ARGUMENT`. */
export function cancellableStateOf(given: unknown): CancellableState {
  const state = STATES.find((each) => each === given);
  if (state !== undefined) return state;
  throw invalid(`"state" must be one of ${STATES.join(", ")}, not ${describeValue(given)}`);
}
