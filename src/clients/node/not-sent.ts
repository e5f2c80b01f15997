import { ProglogError } from "#base";

/**
 * The same error for a request that was not sent, so that the record is certainly not in the log.
 */
export function notSent(caught: unknown): ProglogError {
  const error = ProglogError.from(caught);
  if (error.notAppended) return error;
  const { code, message, details } = error;
  return new ProglogError(code, message, { cause: caught, details, notAppended: true });
}
