import { onAbort, throwIfAborted } from "./abort.ts";
import { type Clock, foregroundClock } from "./clock.ts";
import { ProglogError } from "./errors.ts";
import { timerMsMax } from "./limits.ts";

/** Resolves after `ms`, or as soon as the signal is aborted. Never rejects. */
export function sleep(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      release();
      resolve();
    };
    const cancel = clock.after(ms, end);
    const release = onAbort(signal, end);
  });
}

/**
 * Waits for `ms` during a client call. Unlike `sleep`, it keeps the process alive and rejects if `signal` is aborted.
 */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  await sleep(foregroundClock, ms, signal);
  throwIfAborted(signal);
}

/** Settles like `work`, or resolves to undefined after `ms`. A timeout does not cancel the work. */
export function within<T>(clock: Clock, ms: number, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(ms, () => resolve(undefined));
    void work.then(resolve, reject).finally(cancel);
  });
}

/** A promise with its `resolve` and `reject`. A rejection without a handler is ignored. */
export class Deferred<T> {
  readonly promise: Promise<T>;
  resolve!: (value: T | Promise<T>) => void;
  reject!: (error: Error) => void;

  constructor() {
    this.promise = new Promise<T>((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
    this.promise.catch(() => undefined);
  }
}

/**
 * Caps the backoff exponent, while still allowing the delay to reach any `msMax`. Without a cap, the power of two would
 * overflow to `Infinity`, and multiplying that by an `msMin` of 0 would give NaN.
 */
const DOUBLINGS_MAX = 40;

/**
 * The delay after a number of failures in a row: `msMin` after the first, and twice as long after
 * each further one, up to `msMax`. The caller adds jitter from its own source of randomness.
 */
export function backoffMs(failures: number, msMin: number, msMax: number): number {
  return Math.min(msMax, msMin * 2 ** Math.min(Math.max(0, failures - 1), DOUBLINGS_MAX));
}

/** Keeps the process from exiting until the returned function is called. A pending `Clock` timer does not do that. */
export function keepAlive(): () => void {
  const timer = setInterval(() => undefined, timerMsMax);
  return () => clearInterval(timer);
}

/**
 * Lets `work` continue although no caller waits for it. During any `await`, its topic or group can be deleted, or the
 * leadership can end. A `ProglogError` therefore ends only the work, which must reset its own state in a `finally`.
 * Any other rejection is a bug, and crashes the process. Does nothing if `work` is not a promise.
 */
export function detach(work: unknown): void {
  if (work instanceof Promise) work.catch(rethrowBug);
}

function rethrowBug(error: unknown): void {
  if (!(error instanceof ProglogError)) throw error;
}
