import { isError, ProglogError } from "../base/index.ts";

/**
 * The error of a call that the caller's signal ended: `DEADLINE_EXCEEDED` after a timeout, else
 * `CANCELLED`.
 */
export function abortError(signal: AbortSignal): ProglogError {
  const reason: unknown = signal.reason;
  if (reason instanceof ProglogError) return reason;
  const timedOut = isError(reason) && reason.name === "TimeoutError";
  const code = timedOut ? "DEADLINE_EXCEEDED" : "CANCELLED";
  const sentence = timedOut
    ? "the time limit of the given signal has passed"
    : "the given signal was aborted";
  return new ProglogError(code, sentence, { cause: reason });
}

/**
 * Shares one `abort` listener among all calls that use a signal. Node prints a memory-leak warning
 * for more than ten listeners on one signal.
 */
class AbortListeners {
  static readonly #bySignal = new WeakMap<AbortSignal, AbortListeners>();
  readonly #signal: AbortSignal;
  readonly #callbacks = new Set<() => void>();
  readonly #notify = (): void => {
    for (const callback of this.#callbacks) callback();
  };

  private constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  static for(signal: AbortSignal): AbortListeners {
    let listeners = AbortListeners.#bySignal.get(signal);
    if (listeners === undefined) {
      listeners = new AbortListeners(signal);
      AbortListeners.#bySignal.set(signal, listeners);
    }
    return listeners;
  }

  add(callback: () => void): void {
    if (this.#callbacks.size === 0) this.#signal.addEventListener("abort", this.#notify);
    this.#callbacks.add(callback);
  }

  /**
   * Removes the listener with the last callback: a signal made by `AbortSignal.any` stays in memory
   * while it has one.
   */
  remove(callback: () => void): void {
    this.#callbacks.delete(callback);
    if (this.#callbacks.size === 0) this.#signal.removeEventListener("abort", this.#notify);
  }
}

/**
 * Throws `INVALID_ARGUMENT` for a value that is not an `AbortSignal`, such as an `AbortController`.
 */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined || signal instanceof AbortSignal) return;
  const isSignal = typeof (signal as Partial<AbortSignal> | null)?.addEventListener === "function";
  if (isSignal) return;
  const message = "signal must be an AbortSignal: pass controller.signal, not the controller";
  throw new ProglogError("INVALID_ARGUMENT", message, { notAppended: true });
}

/**
 * Calls back with `abortError`, immediately if the signal is already aborted. Returns a function
 * that unsubscribes.
 */
export function onAbort(
  signal: AbortSignal | undefined,
  callback: (error: ProglogError) => void,
): () => void {
  if (signal === undefined) return () => undefined;
  const aborted = (): void => callback(abortError(signal));
  if (signal.aborted) {
    aborted();
    return () => undefined;
  }
  const listeners = AbortListeners.for(signal);
  listeners.add(aborted);
  return () => listeners.remove(aborted);
}

/**
 * Settles like the promise, or rejects when the signal is aborted first. The promise itself is not
 * cancelled.
 */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  return new Promise<T>((resolve, reject) => {
    const release = onAbort(signal, reject);
    void promise.then(resolve, reject).finally(release);
  });
}
