import { backoffMs, limits, pause, type ProglogError } from "#base";

/** The delays between attempts: exponential, bounded, and with jitter in the upper half. */
export class Retries {
  readonly #attemptsMax: number;
  #failures = 0;

  constructor(attemptsMax: number) {
    this.#attemptsMax = attemptsMax;
  }

  /** After progress, the next failure counts as the first. */
  reset(): void {
    this.#failures = 0;
  }

  /**
   * Waits before the next attempt, or throws `error` if no retry is allowed. Also throws if the signal is aborted.
   */
  async failed(error: ProglogError, signal: AbortSignal | undefined): Promise<void> {
    this.#failures += 1;
    if (!error.retryable || this.#failures >= this.#attemptsMax) throw error;
    const { retryDelayMsMin, retryDelayMsMax } = limits;
    const delayMs = backoffMs(this.#failures + 1, retryDelayMsMin, retryDelayMsMax);
    await pause(delayMs * (1 - Math.random() / 2), signal);
  }
}
