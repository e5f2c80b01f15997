const WINDOW_MS = 1_000;
const RECHECKS_PER_WINDOW = 10;

/**
 * No server tells a client that a topic was reconfigured. So before a codec converts or rejects input because of a cached
 * setting, it looks that setting up again. This limits those lookups in a program that keeps passing such input.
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
