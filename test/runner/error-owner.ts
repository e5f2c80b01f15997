/**
 * Loaded before the tests of a process with Node 20, whose test runner follows every promise with an async
 * hook, only to find the test behind an uncaught error. That takes a quarter of the processor time of our
 * tests. Here, the runner's hook sees its own tests, and at an uncaught error the one that ran last.
 */
import asyncHooks from "node:async_hooks";
import type { AsyncResource, HookCallbacks } from "node:async_hooks";

import { MARKS_OF_FILE } from "./reporter.ts";

const original = { ...asyncHooks };
const [BEGINNING, END] = MARKS_OF_FILE;
let hook: HookCallbacks = {};
let current: RunnersTest | undefined;

/** Tests, suites and their hooks. */
class RunnersTest extends original.AsyncResource {
  declare readonly name: string;
  /** Null for the root of all tests, which runs the hooks outside of suites. */
  declare readonly parent: object | null;
  /** Only hooks have it. */
  declare readonly hookType?: string;

  constructor(...args: ConstructorParameters<typeof AsyncResource>) {
    super(...args);
    hook.init?.(this.asyncId(), args[0], this.triggerAsyncId(), this);
  }

  override runInAsyncScope<This, Result>(
    fn: (this: This, ...args: unknown[]) => Result,
    thisArg?: This,
    ...args: unknown[]
  ): Result {
    // Errors after a file's last test belong to that test.
    const isOwner = this.name !== END && this.parent !== null && this.hookType === undefined;
    if (isOwner) current = this.name === BEGINNING ? undefined : this;
    return super.runInAsyncScope(fn, thisArg, ...args);
  }
}

function nameOwner(): void {
  if (current === undefined) return;
  const id = original.executionAsyncId();
  hook.init?.(id, "Error", current.asyncId(), {});
  process.nextTick(() => hook.destroy?.(id));
}

// Before the runner's own listeners.
process.on("uncaughtException", nameOwner);
process.on("unhandledRejection", nameOwner);
asyncHooks.AsyncResource = RunnersTest;
asyncHooks.createHook = (callbacks) => {
  hook = callbacks;
  return original.createHook({});
};
// The runner keeps what it finds when it is loaded.
await import("node:test");
Object.assign(asyncHooks, original);
