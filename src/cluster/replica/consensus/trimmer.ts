import type { Log, LogStart } from "#storage/log";

/**
 * Applies committed log starts, one at a time and a few segments per pass, and never while the log
 * is being replaced.
 */
export class Trimmer {
  readonly #log: Pick<Log, "startAt">;
  readonly #onFailed: (error: unknown) => void;
  #wanted: LogStart | undefined;
  #last: LogStart | undefined;
  #segmentsLeft = 0;
  #running: Promise<void> | undefined;

  constructor(log: Pick<Log, "startAt">, onFailed: (error: unknown) => void) {
    this.#log = log;
    this.#onFailed = onFailed;
  }

  /** Deletes segments before this log start. */
  start(start: LogStart): void {
    this.#wanted = start;
    this.#running ??= this.#run();
  }

  get hasStarted(): boolean {
    return this.#last !== undefined;
  }

  /** Continues a pass that left segments. */
  more(): void {
    if (this.#segmentsLeft > 0 && this.#last !== undefined) this.start(this.#last);
  }

  /** Resolves when no deletion is running or requested. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  async #run(): Promise<void> {
    try {
      for (let next = this.#wanted; next !== undefined; next = this.#wanted) {
        this.#wanted = undefined;
        this.#last = next;
        this.#segmentsLeft = await this.#log.startAt(next);
      }
    } catch (error) {
      this.#onFailed(error);
    } finally {
      this.#running = undefined;
    }
  }
}
