import { ProglogError } from "./errors.ts";

/**
 * The stack trace depth to capture. With V8's default of ten frames, the client library's frames could fill the trace
 * and leave out the application's.
 */
const FRAMES_MAX = 30;

/**
 * Rethrows the error with the caller's async stack frames, which an error created in a socket callback lacks. V8 finds
 * these frames by walking the promise chain, so successful calls pay nothing. The walk stops at a promise with several
 * handlers, so call this after the last such promise in the chain.
 */
export function throwToCaller(error: unknown): never {
  if (!(error instanceof ProglogError)) throw error;
  const before: unknown = Reflect.get(Error, "stackTraceLimit");
  if (typeof before !== "number" || before === 0) throw error;
  Reflect.set(Error, "stackTraceLimit", Math.max(before, FRAMES_MAX));
  // Copy the error, because all calls in a batch fail with the same error object.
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
  // The extra microtask gives the caller's promise time to adopt this promise.
  return Promise.resolve()
    .then()
    .then(() => throwToCaller(error));
}
