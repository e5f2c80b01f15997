/** Errors for reads that a lagging replica must retry once it has caught up. */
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
 * Marks an `OFFSET_OUT_OF_RANGE` error as provisional, because later entries may have a compacted copy of the records.
 */
export function perhapsCompacted({ code, message, details }: ProglogError): ProglogError {
  return new ProglogError(code, message, { details: { ...details, awaits: AWAITS } });
}

/** Whether a read must be repeated when the replica has caught up, before a client gets its error. */
export function awaitsCopy(error: unknown): boolean {
  return error instanceof ProglogError && error.details["awaits"] === AWAITS;
}
