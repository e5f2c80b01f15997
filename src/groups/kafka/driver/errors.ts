import { ProglogError } from "#base";

/** This server cannot answer, and nothing was changed. */
export function notCoordinating(): ProglogError {
  const text = "this server does not lead the cluster, or has not read the consumer groups: retry";
  return new ProglogError("NOT_LEADER", text, { notAppended: true });
}
