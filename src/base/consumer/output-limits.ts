/** The limits on the outputs of one record, which both the worker and the leader check. */
import { ProglogError } from "../errors.ts";
import * as limits from "../limits.ts";
import { batchLimitOf } from "../records/batch.ts";

export interface OutputTotals {
  readonly count?: number;
  /** The size of the keys, values and headers. */
  readonly bytes?: number;
  /** The size in a request or in a log entry. */
  readonly framedBytes?: number;
}

/** Returns the error for the first limit that the outputs exceed. `recordLimit` is the size limit of one record. */
export function outputLimitError(
  { count = 0, bytes = 0, framedBytes = 0 }: OutputTotals,
  recordLimit: number = limits.recordBytesMax,
): ProglogError | undefined {
  const isRaised = recordLimit > limits.recordBytesMax;
  const bytesMax = isRaised ? batchLimitOf(recordLimit) : limits.workOutputsBytesMax;
  if (count > limits.workOutputsMax) {
    return tooManyOutputs(count, limits.workOutputsMax, "records or jobs");
  }
  if (bytes > bytesMax) return tooManyOutputs(bytes, bytesMax, "bytes of keys, values and headers");
  if (framedBytes <= limits.framedOutputsBytesMax) return undefined;
  return tooManyOutputs(
    framedBytes,
    limits.framedOutputsBytesMax,
    "bytes including ids and framing",
  );
}

export function tooManyOutputs(amount: number, max: number, unit: string): ProglogError {
  return new ProglogError(
    "BATCH_TOO_LARGE",
    `a handler can add at most ${max} ${unit}, but this one has reached ${amount}: split the work among several jobs`,
    { notAppended: true },
  );
}
