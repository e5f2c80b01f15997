/** A server rejects a `Schedule` request as a whole. These tests tell a client when to split one that it has batched. */
import type { ProglogError } from "#base";

/** Whether the error may be due to just one of the changes, and must not be reported for the others. */
export function mayBeCausedByOneChange({ code, details, notAppended }: ProglogError): boolean {
  const { limit } = details;
  const isInvalid = code === "INVALID_ARGUMENT" || code.endsWith("_TOO_LARGE");
  return (
    notAppended &&
    (isInvalid || "partition" in details || limit === "dedupe_ids" || limit === "job_ids")
  );
}

/** Whether a topic's backlog or a nearly full disk has rejected the request. */
export function lacksRoom({ details, notAppended }: ProglogError): boolean {
  const { limit } = details;
  return (
    notAppended && (limit === "backlog_bytes" || limit === "kept_bytes" || "free_bytes" in details)
  );
}
