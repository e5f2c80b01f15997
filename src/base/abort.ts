import { isError, ProglogError, rejected } from "./errors.ts";

/**
 * The error for aborted work: the signal's reason if it is a `ProglogError`, `DEADLINE_EXCEEDED` after a timeout, and
 * otherwise `CANCELLED`.
 */
export function abortError(signal: AbortSignal): ProglogError {
  const reason: unknown = signal.reason;
  if (reason instanceof ProglogError) return reason;
  const timedOut = isError(reason) && reason.name === "TimeoutError";
  const code = timedOut ? "DEADLINE_EXCEEDED" : "CANCELLED";
  const sentence = timedOut ? "the given signal timed out" : "the given signal was aborted";
  return new ProglogError(code, sentence, { cause: reason });
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw abortError(signal);
}

/**
 * Throws `INVALID_ARGUMENT` for a value that is not an `AbortSignal`, such as an `AbortController`.
 */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined || signal instanceof AbortSignal) return;
  const isSignal = typeof (signal as Partial<AbortSignal> | null)?.addEventListener === "function";
  if (isSignal) return;
  throw rejected("signal must be an AbortSignal: pass controller.signal, not the controller");
}

interface Subscribers {
  readonly callbacks: Set<() => void>;
  readonly notify: () => void;
}

/** All subscribers of a signal share one listener: Node warns of a leak if a signal has more than ten. */
const subscribersBySignal = new WeakMap<AbortSignal, Subscribers>();

function subscribersOf(signal: AbortSignal): Subscribers {
  let subscribers = subscribersBySignal.get(signal);
  if (subscribers === undefined) {
    const callbacks = new Set<() => void>();
    subscribers = { callbacks, notify: () => callbacks.forEach((callback) => callback()) };
    subscribersBySignal.set(signal, subscribers);
  }
  return subscribers;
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
  const { callbacks, notify } = subscribersOf(signal);
  if (callbacks.size === 0) signal.addEventListener("abort", notify);
  callbacks.add(aborted);
  return () => {
    callbacks.delete(aborted);
    // Remove the listener once it has no subscribers. A signal created by `AbortSignal.any` cannot be garbage collected
    // while it has a listener.
    if (callbacks.size === 0) signal.removeEventListener("abort", notify);
  };
}

/** Resolves when the signal is aborted. */
export function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => onAbort(signal, () => resolve()));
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
