/** The errors of reads that a replica must repeat when it has caught up. */
import { ProglogError } from "#base";
import { recordsLost } from "../disk/disk-errors.ts";

export const AWAITS = "copy";

/** The error for records that other replicas have compacted, before this one has their copy. */
export function missingCopy(offset: number, end: number): ProglogError {
  const what =
    "were compacted or deleted, and this server lacks the later entries with the result: use a server that is further ahead";
  return recordsLost(offset, end, what, { awaits: AWAITS });
}

/** `OFFSET_OUT_OF_RANGE` for records that are deleted, unless later entries have a copy of them. */
export function perhapsCompacted({ code, message, details }: ProglogError): ProglogError {
  return new ProglogError(code, message, { details: { ...details, awaits: AWAITS } });
}

/** Whether a read must be repeated when the replica has caught up, before a client gets its error. */
export function awaitsCopy(error: unknown): boolean {
  return error instanceof ProglogError && error.details["awaits"] === AWAITS;
}
