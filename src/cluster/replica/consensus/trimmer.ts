import { hasCode } from "#base";
import type { Log, LogStart } from "#storage/log";

/**
 * Deletes the segments before the committed log start. Only one deletion runs at a time, and none runs while the log is
 * being replaced.
 */
export class Trimmer {
  readonly #retention: Pick<Log["retention"], "startAt">;
  readonly #onFailed: (error: unknown) => void;
  #wanted: LogStart | undefined;
  #last: LogStart | undefined;
  #segmentsLeft = 0;
  #waiting = 0;
  #running: Promise<void> | undefined;

  constructor(retention: Pick<Log["retention"], "startAt">, onFailed: (error: unknown) => void) {
    this.#retention = retention;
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

  /**
   * Discards the last log start, so that `more` does not apply it again. Call this while the trimmer is idle, before a
   * truncation that may remove the entry that set this log start.
   */
  forget(): void {
    this.#last = undefined;
  }

  /** Resumes the deletion if segments were left over, for example because they were in use. */
  more(): void {
    if (this.#segmentsLeft > 0 && this.#last !== undefined) this.start(this.#wanted ?? this.#last);
  }

  /** Resolves when no deletion is running or requested. A long deletion stops early; call `more` to resume it. */
  async idle(): Promise<void> {
    this.#waiting += 1;
    while (this.#running !== undefined) await this.#running;
    this.#waiting -= 1;
  }

  async #run(): Promise<void> {
    try {
      for (let next = this.#wanted; next !== undefined; next = this.#wanted) {
        this.#wanted = undefined;
        this.#last = next;
        // `startAt` deletes only some segments per call, so repeat it as long as the number of remaining segments
        // falls. The number stops falling when a segment is still in use.
        for (let before = Infinity; ; before = this.#segmentsLeft) {
          this.#segmentsLeft = await this.#retention.startAt(next);
          if (this.#segmentsLeft === 0 || this.#segmentsLeft >= before || this.#waiting > 0) break;
        }
      }
    } catch (error) {
      // `UNAVAILABLE` means that a segment could not be deleted, and has already been reported. Keep `#segmentsLeft`
      // above 0, so that the next call to `more()` retries the deletion.
      if (hasCode(error, "UNAVAILABLE")) this.#segmentsLeft = Math.max(1, this.#segmentsLeft);
      else this.#onFailed(error);
    } finally {
      this.#running = undefined;
    }
  }
}
