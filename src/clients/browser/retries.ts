import { backoffMs, isTokenEnded, limits, pause, type ProglogError } from "#base";

/** Bounded exponential backoff between attempts. Jitter shortens each delay by up to half. */
export class Retries {
  readonly #attemptsMax: number;
  #failures = 0;

  constructor(attemptsMax: number) {
    this.#attemptsMax = attemptsMax;
  }

  /** Resets the retry count and the backoff delay. Call this when the operation has made progress. */
  reset(): void {
    this.#failures = 0;
  }

  /**
   * Waits before the next attempt, or throws `error` if no retry is allowed. Also throws if the signal is aborted.
   */
  async failed(error: ProglogError, signal: AbortSignal | undefined): Promise<void> {
    // The call was working until its token ended, which happens once in each token's lifetime.
    this.#failures = isTokenEnded(error) ? 0 : this.#failures + 1;
    if (!error.retryable || this.#failures >= this.#attemptsMax) throw error;
    const { retryDelayMsMin, retryDelayMsMax } = limits;
    const delayMs = backoffMs(this.#failures + 1, retryDelayMsMin, retryDelayMsMax);
    await pause(delayMs * (1 - Math.random() / 2), signal);
  }
}
