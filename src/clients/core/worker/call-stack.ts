/**
 * Tells whether code runs within a handler, so that `close` does not wait for its own caller.
 *
 * V8's stack traces include the functions that await the running function, at no cost until a trace is captured.
 * `AsyncLocalStorage` would slow down every promise of the program, and browsers lack it. In an engine without such
 * traces, a `close` that a handler awaits after another `await` blocks until it times out.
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
