import { ProglogError } from "#base";

export function timedOutInQueue(): ProglogError {
  const message = "the call timed out while queued behind this client's earlier calls";
  return new ProglogError("DEADLINE_EXCEEDED", message, { notAppended: true });
}
