import { BackgroundLoop, problemOf, type ProglogError } from "#base";
import type { Clock, Random } from "#base";
import { retryDelayMs } from "../stores/retry.ts";

export interface TaskOptions {
  readonly name: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** Runs one iteration of the task, and returns the delay in milliseconds before the next iteration. */
  readonly step: (loop: BackgroundLoop) => Promise<number>;
  /** An additional upper limit on the backoff after a failed step. */
  readonly backoffMsMax?: number | undefined;
  /**
   * Called after each step with the step's error, or with undefined on success. After a failure, the callback can
   * return a delay in milliseconds to use instead of the normal backoff.
   */
  readonly onOutcome: (error: ProglogError | undefined) => number | undefined;
}

/**
 * Starts a background loop that calls `options.step` repeatedly. A failed step is retried after a backoff, unless the
 * error is a failed assertion. The first step starts asynchronously, with no initial delay.
 */
export function startTask(options: TaskOptions): BackgroundLoop {
  const { name, clock, random, signal, onOutcome, backoffMsMax = Infinity } = options;
  let failures = 0;
  const step = async (): Promise<number> => {
    const outcome = await options.step(loop).catch(problemOf);
    // Do not report the outcome of a cancelled step, because its failure does not mean that the store is unhealthy.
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
