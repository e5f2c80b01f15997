import { onAbort } from "#base";

/** A queue with a single reader. The writer is responsible for bounding its length. */
export class Inbox<Item> {
  readonly items: Item[] = [];
  #isEnded = false;
  #wake: (() => void) | undefined;

  push(item: Item): void {
    this.items.push(item);
    this.#wake?.();
  }

  end(): void {
    this.#isEnded = true;
    this.#wake?.();
  }

  /** Yields the queued items in batches. Stops when the queue is drained after `end`, or when the signal is aborted. */
  async *read(signal: AbortSignal | undefined): AsyncGenerator<Item[], void, undefined> {
    const release = onAbort(signal, () => this.#wake?.());
    try {
      while (signal?.aborted !== true) {
        if (this.items.length > 0) yield this.items.splice(0);
        else if (this.#isEnded) return;
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } finally {
      release();
    }
  }
}
