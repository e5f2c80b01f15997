import { AssertionError, ProglogError } from "#base";

/**
 * Converts a caught error to a `ProglogError`. If the error is an `AssertionError`, this also rethrows it as an
 * uncaught exception, to crash the process.
 */
export function failureOf(caught: unknown): ProglogError {
  if (caught instanceof AssertionError) {
    queueMicrotask(() => {
      throw caught;
    });
  }
  return ProglogError.from(caught);
}

/** Like `failureOf`, for an append that was not proposed yet: sets `notAppended`. */
export function rejectionOf(caught: unknown): ProglogError {
  const failure = failureOf(caught);
  if (failure.notAppended) return failure;
  const { code, message, details } = failure;
  return new ProglogError(code, message, { cause: failure, details, notAppended: true });
}

/**
 * Converts `CORRUPT_BATCH` from `inflateBatch` to `DATA_LOSS`, because the stored batch is at fault, not the reader's
 * request.
 */
export function storedBatchError(caught: unknown): unknown {
  if (!(caught instanceof ProglogError) || caught.code !== "CORRUPT_BATCH") return caught;
  return new ProglogError("DATA_LOSS", caught.message, { cause: caught, details: caught.details });
}
