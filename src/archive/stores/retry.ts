import { type Clock, ProglogError, type Random } from "../../base/index.ts";
import { backoffMsMax, backoffMsMin } from "./limits.ts";

export interface RetryOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly signal?: AbortSignal | undefined;
  /** No attempt begins later than this after the first failure. `Infinity` needs a signal. */
  readonly giveUpAfterMs: number;
  /** Called before each wait. */
  readonly onRetry?: ((error: ProglogError, waitMs: number) => void) | undefined;
}

/**
 * The wait after a number of failures in a row, from 1. Its upper bound doubles; the jitter keeps
 * servers from returning to an overloaded store together.
 */
export function backoffMs(failures: number, random: Random): number {
  const upperMs = Math.min(backoffMsMax, backoffMsMin * 2 ** failures);
  return Math.round(upperMs * (0.5 + random.u32() / 2 ** 33));
}

/**
 * Repeats a call while it fails with `UNAVAILABLE`, and throws its last error when the time is up.
 * Throws `CANCELLED` if the signal ends a wait.
 */
export async function retrying<T>(call: () => Promise<T>, options: RetryOptions): Promise<T> {
  const { clock, random, signal } = options;
  let endsAtMs: number | undefined;
  for (let failures = 1; ; failures++) {
    throwIfAborted(signal);
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof ProglogError) || error.code !== "UNAVAILABLE") throw error;
      endsAtMs ??= clock.monotonic() + options.giveUpAfterMs;
      const leftMs = endsAtMs - clock.monotonic();
      if (leftMs <= 0 || !error.retryable) throw error;
      const waitMs = Math.min(leftMs, backoffMs(failures, random));
      options.onRetry?.(error, waitMs);
      await wait(clock, waitMs, signal);
    }
  }
}

/** Resolves after the time, or at once when the signal is aborted. */
export function wait(clock: Clock, ms: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const cancel = clock.after(ms, end);
    signal?.addEventListener("abort", end);
  });
}

/** Throws the signal's reason if it is a `ProglogError`, and otherwise `CANCELLED`. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) throw ProglogError.from(signal.reason, "CANCELLED");
}
