import { ProglogError } from "./errors.ts";

/**
 * The stack trace depth to capture. With V8's default of ten frames, the client library's frames could fill the trace
 * and leave out the application's.
 */
const FRAMES_MAX = 30;

/**
 * Rethrows an error with a stack trace that shows the application code awaiting the call. An error created in a socket
 * callback has no such frames.
 *
 * V8 reconstructs them by following the chain of waiting promises, so no stack has to be captured for calls that
 * succeed. V8 cannot follow the chain through a promise that has several handlers. So there must be no such promise
 * between this function and the application's `await`.
 */
export function throwToCaller(error: unknown): never {
  if (!(error instanceof ProglogError)) throw error;
  const before: unknown = Reflect.get(Error, "stackTraceLimit");
  if (typeof before !== "number" || before === 0) throw error;
  Reflect.set(Error, "stackTraceLimit", Math.max(before, FRAMES_MAX));
  // All calls in a failed batch share one error object. Copy it, so that each caller gets its own stack trace.
  const copy = new ProglogError(error.code, error.message);
  Reflect.set(Error, "stackTraceLimit", before);
  const known = String(error.stack).split("\n");
  const frames = String(copy.stack)
    .split("\n")
    .filter(
      (line) =>
        line.startsWith("    at ") && !known.includes(line) && !line.includes("throwToCaller"),
    );
  const stack = { value: [...known, ...frames].join("\n"), writable: true, configurable: true };
  Object.setPrototypeOf(copy, Object.getPrototypeOf(error) as object);
  throw Object.defineProperties(copy, { ...Object.getOwnPropertyDescriptors(error), stack });
}

/**
 * Returns a promise that rejects with `error`, with the caller's stack frames added by `throwToCaller`. To fail a call,
 * resolve its promise with this one. Attaching a `catch` to every call would also work, but would slow down the
 * successful calls.
 */
export function rejectionForCaller(error: unknown): Promise<never> {
  // Wait one extra microtask before throwing, so that the caller's promise is already chained to this one. V8 follows
  // that chain to find the caller's stack frames.
  return Promise.resolve()
    .then()
    .then(() => throwToCaller(error));
}
