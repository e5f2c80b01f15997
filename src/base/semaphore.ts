import { Deque } from "./deque.ts";

/** Limits the number of concurrent tasks. Further tasks wait in order. */
export class Semaphore {
  readonly #runningMax: number;
  readonly #waiting: Deque<() => void> = new Deque();
  #running = 0;

  constructor(runningMax: number) {
    this.#runningMax = runningMax;
  }

  /** Runs `work` when there is a free slot, and settles like it. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const slot = this.acquire();
    if (slot !== undefined) await slot;
    try {
      return await work();
    } finally {
      this.release();
    }
  }

  /**
   * Takes a slot, immediately (undefined) or when one is free. Every slot must be released with
   * `release`, even if it came too late.
   */
  acquire(): Promise<void> | undefined {
    if (this.#running >= this.#runningMax) {
      return new Promise((resolve) => this.#waiting.push(resolve));
    }
    this.#running += 1;
    return undefined;
  }

  /** Releases a slot to the next waiting task. */
  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#running -= 1;
    else next();
  }
}
