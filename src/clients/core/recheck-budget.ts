const WINDOW_MS = 1_000;
export const RECHECKS_PER_WINDOW = 10;

/**
 * No server tells a client that a topic was recreated or reconfigured. So before a client ignores or rejects input
 * because of a cached fact, it looks that fact up again. This limits those lookups in a program that keeps passing such
 * input.
 */
export class RecheckBudget {
  #sinceMs = -Infinity;
  #taken = 0;

  get isSpent(): boolean {
    return this.#taken >= RECHECKS_PER_WINDOW && performance.now() - this.#sinceMs < WINDOW_MS;
  }

  /** Returns false if the cached fact must do. */
  take(): boolean {
    if (this.isSpent) return false;
    const nowMs = performance.now();
    if (nowMs - this.#sinceMs >= WINDOW_MS) {
      this.#sinceMs = nowMs;
      this.#taken = 0;
    }
    this.#taken += 1;
    return true;
  }
}
