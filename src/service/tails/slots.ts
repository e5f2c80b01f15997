/** A limited number of places for work of several queues. */
export class Slots {
  readonly #max: number;
  readonly #waiting = new Set<() => void>();
  #taken = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** Takes a place. If there is none, returns false and calls `retry` when one may be free. */
  take(retry: () => void): boolean {
    if (this.#taken < this.#max) {
      this.#taken += 1;
      return true;
    }
    this.#waiting.add(retry);
    return false;
  }

  release(): void {
    this.#taken -= 1;
    for (const retry of this.#waiting) {
      if (this.#taken >= this.#max) return;
      this.#waiting.delete(retry);
      retry();
    }
  }
}
