import type { Clock } from "#base";

/**
 * Generates the ticks for the Raft core. When the timer fires, it sets a flag and wakes `Consensus`, which passes the
 * tick to the core in its next turn.
 */
export class Ticks {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #wake: () => void;
  #due = false;
  #cancel: (() => void) | undefined;

  constructor(clock: Clock, tickMs: number, wake: () => void) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#wake = wake;
  }

  start(): void {
    this.#cancel ??= this.#next();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  /** Returns whether a tick is due, and clears it. */
  take(): boolean {
    const due = this.#due;
    this.#due = false;
    return due;
  }

  #next(): () => void {
    return this.#clock.after(this.#tickMs, () => {
      // Do not make up for ticks that were missed while the event loop was blocked. No heartbeats could be processed
      // during that time, so counting it could trigger a needless election.
      this.#due = true;
      this.#wake();
      this.#cancel = this.#next();
    });
  }
}
