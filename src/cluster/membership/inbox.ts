import { onAbort } from "#base";

/** Items that wait for one reader. The writer limits their number. */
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

  /** Yields all waiting items at once, until the last one after `end`, or until the signal is aborted. */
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
