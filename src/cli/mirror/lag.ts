import type { Progress } from "../output/terminal.ts";

/** How often the end of the source is read to show the lag. */
const LAG_INTERVAL_MS = 1_000;

/** Shows on a terminal how far the mirror is behind. */
export class Lag implements AsyncDisposable {
  readonly #progress: Progress;
  readonly #describe: () => Promise<string>;
  #timer: NodeJS.Timeout | undefined;
  #reading: Promise<void> | undefined;

  constructor(progress: Progress, describe: () => Promise<string>) {
    this.#progress = progress;
    this.#describe = describe;
  }

  start(): void {
    if (!this.#progress.isShown) return;
    this.#timer = setInterval(() => {
      this.#reading ??= this.#read().finally(() => {
        this.#reading = undefined;
      });
    }, LAG_INTERVAL_MS);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await this.#reading;
    this.#progress.clear();
  }

  async #read(): Promise<void> {
    try {
      const text = await this.#describe();
      this.#progress.show(() => text);
    } catch {
      // The copy reports errors of the source.
    }
  }
}
