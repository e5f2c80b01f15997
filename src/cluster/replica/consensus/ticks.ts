import type { Clock } from "#base";

/** The timer of the core. A due tick wakes the loop, which takes it in its next turn. */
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
      // At most one tick is due, however long the event loop was blocked: time without input must
      // not cause an election.
      this.#due = true;
      this.#wake();
      this.#cancel = this.#next();
    });
  }
}
