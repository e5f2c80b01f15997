/**
 * Detects whether the running code was called by a handler. `close` normally waits for the handlers, which would
 * deadlock if a handler is awaiting `close`.
 *
 * Detection uses V8's async stack traces, which include the awaiting functions and cost nothing until a trace is
 * captured. `AsyncLocalStorage` would slow down every promise in the program, and browsers lack it.
 *
 * In an engine without async stack traces, detection fails after the handler's first `await`. If the handler then
 * awaits `close`, it blocks until `close` times out.
 */

const FRAMES_MAX = 200;

/** The name prefix of the function from which a worker calls its handler. */
export const HANDLER_PREFIX = "handlerOf_";

/** Gives the function the name by which `isCalledWithin` finds it. */
export function named<F extends object>(name: string, code: F): F {
  return Object.defineProperty(code, "name", { value: name });
}

export function isCalledWithin(name: string): boolean {
  const before: unknown = Reflect.get(Error, "stackTraceLimit");
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  const { stack } = new Error();
  Reflect.set(Error, "stackTraceLimit", before);
  return String(stack).includes(name);
}
