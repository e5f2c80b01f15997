import { ProglogError } from "#base";

/** Marks an error as `notAppended`, for a request that was never sent. */
export function notSent(caught: unknown): ProglogError {
  const error = ProglogError.from(caught);
  if (error.notAppended) return error;
  const { code, message, details } = error;
  return new ProglogError(code, message, { cause: caught, details, notAppended: true });
}
