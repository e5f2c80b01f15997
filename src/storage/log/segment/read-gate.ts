/**
 * Keeps reads of a file apart from its replacement, because positions in the old file mean nothing in
 * the new one. Reads run concurrently; a replacement waits for them, and later ones wait for it.
 */
export class ReadGate {
  #readers = 0;
  #replacing: Promise<void> | undefined;
  #lastReaderLeft: (() => void) | undefined;

  /** Runs a read. It must not start another one through the gate. */
  async read<T>(work: () => Promise<T>): Promise<T> {
    while (this.#replacing !== undefined) await this.#replacing;
    this.#readers += 1;
    try {
      return await work();
    } finally {
      this.#readers -= 1;
      if (this.#readers === 0) this.#lastReaderLeft?.();
    }
  }

  /** Runs a replacement alone. */
  async replace(work: () => Promise<void>): Promise<void> {
    while (this.#replacing !== undefined) await this.#replacing;
    const replaced = this.#replaceAlone(work);
    this.#replacing = replaced.catch(() => undefined).finally(() => (this.#replacing = undefined));
    await replaced;
  }

  async #replaceAlone(work: () => Promise<void>): Promise<void> {
    if (this.#readers > 0) await new Promise<void>((resolve) => (this.#lastReaderLeft = resolve));
    this.#lastReaderLeft = undefined;
    await work();
  }
}
