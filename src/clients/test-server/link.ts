import {
  type Clock,
  isError,
  type LinkedServer,
  type LinkedTable,
  type LinkedWorker,
  systemClock,
} from "#base";

/** What the clients of this process tell a test server. */
export class ServerLink implements LinkedServer {
  resets = 0;
  readonly workers: Set<LinkedWorker> = new Set();
  readonly tables: Set<LinkedTable> = new Set();
  readonly clock: Clock = systemClock;
  fakeNow: (() => number) | undefined;
  /** The first one that no wait has reported. */
  #failedAssertion: Error | undefined;
  /** Likewise, of the errors that no `onError` has handled. */
  #unhandled: Error | undefined;

  readonly nextTurn = (callback: () => void): void => void setImmediate(callback);

  onThrown(thrown: unknown): void {
    if (isFailedAssertion(thrown)) this.#failedAssertion ??= thrown;
  }

  onUnhandled(error: unknown, describe: () => string): void {
    this.#unhandled ??= isError(error) ? error : new Error(describe(), { cause: error });
  }

  /** Returns a failed assertion or an unhandled error, once. */
  takeError(): Error | undefined {
    const error = this.#failedAssertion ?? this.#unhandled;
    this.forgetErrors();
    return error;
  }

  /** Throws the original error, so that the test runner shows its diff and its line. */
  throwFailedAssertion(): void {
    const error = this.#failedAssertion;
    this.forgetErrors();
    if (error !== undefined) throw error;
  }

  forgetErrors(): void {
    this.#failedAssertion = this.#unhandled = undefined;
  }

  noteReset(): void {
    this.resets += 1;
    // Their offsets no longer exist, so they cannot catch up.
    this.tables.clear();
    this.forgetErrors();
  }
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
