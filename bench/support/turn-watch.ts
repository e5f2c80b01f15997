import { mainThreadSeconds } from "./processes.ts";

/**
 * Finds the longest turn of this process's event loop, in CPU time of the main thread. Unlike a delay, that excludes the
 * time in which other processes had the cores. A timer runs at most once per turn, so no turn is split.
 */
export class TurnWatch {
  #timer: NodeJS.Timeout | undefined;
  #seconds = 0;
  #longestSeconds = 0;

  /** Returns the longest turn since the previous call, in ms. The first call starts the measurement. */
  takeLongestMs(): number {
    this.#sample();
    const longestMs = this.#timer === undefined ? 0 : 1_000 * this.#longestSeconds;
    this.#timer ??= setInterval(() => this.#sample(), 1).unref();
    this.#longestSeconds = 0;
    return longestMs;
  }

  #sample(): void {
    const seconds = mainThreadSeconds(process.pid);
    this.#longestSeconds = Math.max(this.#longestSeconds, seconds - this.#seconds);
    this.#seconds = seconds;
  }
}
