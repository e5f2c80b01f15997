import { Deadlines } from "#base";

/** A scheduled task. */
export interface Task {
  /** Has no effect if the task has already run. */
  cancel(): void;
}

/** A timer in ticks. Tasks for the same tick run in the order of scheduling. */
export class Schedule {
  now = 0;
  /** The scheduled tasks. Their deadlines are in ticks, although the `Deadlines` API uses names that end in `Ms`. */
  readonly #tasks = new Deadlines<{ readonly run: () => void }>();

  /** Schedules `run` to be called once, `ticks` from now. The minimum delay is one tick. */
  after(ticks: number, run: () => void): Task {
    const task = { run };
    this.#tasks.set(task, this.now + Math.max(1, ticks));
    return { cancel: () => this.#tasks.delete(task) };
  }

  /** Runs a task after `first` ticks, and then after every `interval()`. */
  every(first: number, interval: () => number, run: () => void): void {
    this.after(first, () => {
      run();
      this.every(interval(), interval, run);
    });
  }

  /** Advances the time by `ticks`, and runs the due tasks. While a task runs, `now` is the tick that it was due at. */
  advance(ticks = 1): void {
    const until = this.now + ticks;
    while (this.#tasks.firstAtMs <= until) {
      this.now = this.#tasks.firstAtMs;
      this.#tasks.takeDue(this.now)?.run();
    }
    this.now = until;
  }

  /** The number of ticks until the next task, at least 1; Infinity if there is none. */
  get ticksUntilDue(): number {
    return Math.max(1, this.#tasks.firstAtMs - this.now);
  }
}
