import { BackgroundLoop, problemOf, type ProglogError } from "#base";
import type { Clock, Random } from "#base";
import { retryDelayMs } from "../stores/retry.ts";

export interface TaskOptions {
  readonly name: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** Does what is due, and returns the time until it is called again. */
  readonly step: (loop: BackgroundLoop) => Promise<number>;
  /** An additional upper limit on the backoff after a failed step. */
  readonly backoffMsMax?: number | undefined;
  /** Called after each step, with its error. It can return a wait that replaces the backoff. */
  readonly onOutcome: (error: ProglogError | undefined) => number | undefined;
}

/**
 * Starts a loop that survives every failure except an assertion, and repeats a failed step after a backoff. The first
 * step begins without delay, but asynchronously.
 */
export function startTask(options: TaskOptions): BackgroundLoop {
  const { name, clock, random, signal, onOutcome, backoffMsMax = Infinity } = options;
  let failures = 0;
  const step = async (): Promise<number> => {
    const outcome = await options.step(loop).catch(problemOf);
    // A step that was cancelled says nothing about the store.
    if (signal.aborted) return Infinity;
    if (typeof outcome === "number") {
      failures = 0;
      onOutcome(undefined);
      return outcome;
    }
    failures += 1;
    return onOutcome(outcome) ?? Math.min(backoffMsMax, retryDelayMs(failures, random));
  };
  const loop = new BackgroundLoop({ name: `archive.${name}`, clock, signal, step });
  loop.wake();
  return loop;
}
