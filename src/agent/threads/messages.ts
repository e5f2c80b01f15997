/** The messages between the pool and its threads. */
import { AssertionError, errorText, isError, ProglogError } from "#base";

/**
 * A message from the pool to a worker thread. If `name` is set, the thread runs that job. Otherwise it aborts the job,
 * or ends the `JobSession`, that `id` identifies.
 */
export interface Request {
  readonly id: number;
  readonly sessionId?: number | undefined;
  readonly name?: string;
  readonly input?: unknown;
}

export interface JobResponse {
  readonly id: number;
  readonly output?: unknown;
  readonly failure?: Failure;
}

/**
 * A serialised error. A structured clone would lose the error's class and fields, such as the `code` of a full disk.
 */
export interface Failure {
  readonly name: string;
  readonly message: string;
  readonly stack: string | undefined;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly cause: Failure | undefined;
}

/** The maximum depth of serialised `cause` chains. Callers look no deeper, and a chain can be cyclic. */
const CAUSES_MAX = 3;

export function failureOf(caught: unknown, causesMax: number = CAUSES_MAX): Failure {
  const error = isError(caught) ? caught : new Error(errorText(caught));
  const { name, message, stack } = error;
  const fields = Object.fromEntries(
    Object.entries(error).filter(([key, value]) => key === "details" || Object(value) !== value),
  );
  const hasCause = error.cause !== undefined && causesMax > 0;
  const cause = hasCause ? failureOf(error.cause, causesMax - 1) : undefined;
  return { name, message, stack, fields, cause };
}

export function errorOf({ name, message, stack, fields, cause }: Failure): Error {
  let error: Error;
  if (name === "ProglogError") error = new ProglogError("INTERNAL", message);
  else error = name === "AssertionError" ? new AssertionError(message) : new Error(message);
  if (cause !== undefined) error.cause = errorOf(cause);
  return Object.assign(error, fields, { name, stack });
}
