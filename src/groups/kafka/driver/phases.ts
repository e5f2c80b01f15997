import { Deque } from "#base";

/**
 * Runs tasks of one kind at the same time, and never together with those of another kind. Tasks begin in
 * the order of the calls, so no kind can starve another.
 */
export class Phases<Kind> {
  readonly #waiting = new Deque<{ readonly kind: Kind; readonly begin: () => void }>();
  #kind: Kind | undefined;
  #running = 0;

  /** Starts `task` synchronously if no task is queued and no task of another kind is running. Otherwise, queues it. */
  run<Result>(kind: Kind, task: () => Promise<Result>): Promise<Result> {
    if (this.#waiting.length === 0 && this.#admits(kind)) return this.#begin(kind, task);
    return new Promise((resolve) => {
      this.#waiting.push({ kind, begin: () => resolve(this.#begin(kind, task)) });
    });
  }

  #admits(kind: Kind): boolean {
    return this.#running === 0 || this.#kind === kind;
  }

  async #begin<Result>(kind: Kind, task: () => Promise<Result>): Promise<Result> {
    this.#kind = kind;
    this.#running += 1;
    try {
      return await task();
    } finally {
      this.#running -= 1;
      this.#beginWaiting();
    }
  }

  #beginWaiting(): void {
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      if (!this.#admits(next.kind)) return;
      this.#waiting.shift();
      next.begin();
    }
  }
}
