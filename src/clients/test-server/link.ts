import {
  type Clock,
  isError,
  type LinkedServer,
  type LinkedTable,
  type LinkedWorker,
  ProglogError,
  systemClock,
} from "#base";
import { remember } from "./kafka/recent.ts";

/** What the clients of this process tell a test server. */
export class ServerLink implements LinkedServer {
  resets = 0;
  readonly workers: Set<LinkedWorker> = new Set();
  readonly tables: Set<LinkedTable> = new Set();
  readonly clock: Clock = systemClock;
  fakeNow: (() => number) | undefined;
  /** The first failed assertion in a handler that no wait has reported yet. */
  #failedAssertion: Error | undefined;
  /** By worker: the first error that neither an `onError` nor a wait has got. */
  readonly unhandled: Map<string, Error> = new Map();

  readonly nextTurn = (callback: () => void): void => void setImmediate(callback);

  onThrown(thrown: unknown): void {
    if (isFailedAssertion(thrown)) this.#failedAssertion ??= thrown;
  }

  onUnhandled(worker: string, error: unknown, describe: () => string): void {
    if (this.unhandled.has(worker)) return;
    remember(this.unhandled, worker, withContext(error, `${worker}: ${describe()}`));
  }

  takeFailedAssertion(): Error | undefined {
    const error = this.#failedAssertion;
    this.#failedAssertion = undefined;
    return error;
  }

  forgetErrors(): void {
    this.#failedAssertion = undefined;
    this.unhandled.clear();
  }

  noteReset(): void {
    this.resets += 1;
    // The tables' offsets no longer exist, so they cannot catch up.
    this.tables.clear();
    this.forgetErrors();
  }
}

/** The application's own errors stay as they are, because their stacks show the handler. */
function withContext(cause: unknown, message: string): Error {
  if (cause instanceof ProglogError) {
    return new ProglogError(cause.code, message, { cause, details: cause.details });
  }
  return isError(cause) ? cause : new Error(message, { cause });
}

/** `AssertionError` is that of `node:assert`, Chai and Vitest, and `AssertError` that of sinon. Jest names only the class. */
function isFailedAssertion(thrown: unknown): thrown is Error {
  if (typeof thrown !== "object" || thrown === null) return false;
  const { name, constructor } = thrown as { name?: string; constructor?: { name: string } };
  const names = /^(AssertionError|AssertError|JestAssertionError|JestExtendError)$/;
  return (
    "matcherResult" in thrown || [name, constructor?.name].some((each) => names.test(each ?? ""))
  );
}
