/**
 * Creates and recognizes the read errors that can occur when this replica has not replicated a compaction yet. The
 * server retries such a read after the replica has caught up.
 */
import { ProglogError } from "#base";
import { recordsLost } from "../disk/disk-errors.ts";

export const AWAITS = "copy";

/**
 * The error for records that other replicas have compacted, while this replica does not have the compacted copy yet.
 */
export function missingCopy(offset: number, end: number): ProglogError {
  const what =
    "were compacted or deleted, and this server has not replicated that change yet: use a server that has caught up";
  return recordsLost(offset, end, what, { awaits: AWAITS });
}

/**
 * Marks an `OFFSET_OUT_OF_RANGE` error so that the read is retried once this replica has caught up. The entries that it
 * is still missing may contain a compacted copy of the records.
 */
export function perhapsCompacted({ code, message, details }: ProglogError): ProglogError {
  return new ProglogError(code, message, { details: { ...details, awaits: AWAITS } });
}

/**
 * Whether a read may have failed with `error` only because this replica is lagging. If so, do not send the error to the
 * client yet. Wait for the replica to catch up, and then retry the read.
 */
export function awaitsCopy(error: unknown): boolean {
  return error instanceof ProglogError && error.details["awaits"] === AWAITS;
}
