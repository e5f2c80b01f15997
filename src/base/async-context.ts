/** Keeps the `AsyncLocalStorage` context of one job or request out of the callbacks that serve another. */

interface Scope {
  runInAsyncScope<Result>(call: () => Result): Result;
}

interface AsyncHooks {
  readonly AsyncResource: new (type: string) => Scope;
}

interface Runtime {
  readonly process?: { getBuiltinModule?(name: string): AsyncHooks | undefined };
}

// The module is looked up instead of imported, because web pages load this file too. They have no contexts.
const hooks = (globalThis as Runtime).process?.getBuiltinModule?.("node:async_hooks");

const CallbackScope =
  hooks &&
  class extends hooks.AsyncResource {
    /** Without this method, Jest's `--detectOpenHandles` reports each scope as a leak. */
    hasRef(): boolean {
      return false;
    }
  };

const SCOPE_TYPE = "proglog.callback";

/**
 * Returns a function that runs each call of `callback` in its own copy of the current context. Use it for every callback
 * of the application that is stored and called later.
 */
export function bindContext<Args extends unknown[], Result>(
  callback: (...args: Args) => Result,
): (...args: Args) => Result {
  if (CallbackScope === undefined) return callback;
  const captured = new CallbackScope(SCOPE_TYPE);
  // Before Node 24, `enterWith` changes the scope that it runs in. With `captured` alone, as in `AsyncResource.bind`,
  // later calls would see that change.
  return (...args) =>
    captured.runInAsyncScope(() =>
      new CallbackScope(SCOPE_TYPE).runInAsyncScope(() => callback(...args)),
    );
}
