import { Deadlines } from "#base";

/** A scheduled task. */
export interface Task {
  /** Has no effect if the task has already run. */
  cancel(): void;
}

interface Scheduled {
  readonly run: () => void;
}

/** A timer in ticks. Tasks for the same tick run in the order of scheduling. */
export class Schedule {
  now = 0;
  /** The scheduled tasks. Their deadlines are in ticks, although the `Deadlines` API uses names that end in `Ms`. */
  readonly #tasks = new Deadlines<Scheduled>();
  /** The next run of the one periodic task that has an `isIdle`. */
  #optional: { readonly task: Scheduled; readonly isIdle: () => boolean } | undefined;

  /** Schedules `run` to be called once, `ticks` from now. The minimum delay is one tick. */
  after(ticks: number, run: () => void): Task {
    const task = this.#add(ticks, run);
    return { cancel: () => this.#tasks.delete(task) };
  }

  /**
   * Runs a task after `first` ticks, and then after every `interval()`. While `isIdle` says that a run has no effect,
   * `ticksUntilDue` ignores the task, so that the process does not wake up for it. Only one task can have `isIdle`.
   */
  every(first: number, interval: () => number, run: () => void, isIdle?: () => boolean): void {
    const task = this.#add(first, () => {
      run();
      this.every(interval(), interval, run, isIdle);
    });
    if (isIdle !== undefined) this.#optional = { task, isIdle };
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

  /** The number of ticks until the next task that is not idle, at least 1; Infinity if there is none. */
  get ticksUntilDue(): number {
    const optional = this.#optional;
    const at =
      optional?.isIdle() === true
        ? this.#tasks.firstAtMsExcept(optional.task)
        : this.#tasks.firstAtMs;
    return Math.max(1, at - this.now);
  }

  #add(ticks: number, run: () => void): Scheduled {
    const task = { run };
    this.#tasks.set(task, this.now + Math.max(1, ticks));
    return task;
  }
}
