import type { Report } from "./observation.ts";

/**
 * D3, G4, I6, I12: the start of a log. It does not decrease while a replica runs, nor in the final
 * state. It is never above the commit index, nor above the offset up to which clients deleted.
 */
export class LogStart {
  readonly #report: Report;
  readonly #starts: Map<number, number> = new Map();
  /** The highest start of any replica so far. */
  #highest = 0;
  /** Records below this offset may be deleted. */
  #allowed = 0;

  constructor(report: Report) {
    this.#report = report;
  }

  /** A client requests the deletion of the records below an offset; the outcome is still open. */
  ordered(before: number): void {
    this.#allowed = Math.max(this.#allowed, before);
  }

  /** A replica serves the offsets [start, next). */
  observed(replica: number, start: number, next: number): void {
    const before = this.#starts.get(replica) ?? 0;
    if (start < before) {
      this.#report(
        "I6",
        `the log of replica ${replica} begins at ${start}, but began at ${before} earlier`,
      );
    }
    if (start > next) {
      this.#report(
        "G4",
        `the log of replica ${replica} begins at ${start}, but only offsets below ${next} are committed`,
      );
    }
    if (start > this.#allowed) {
      this.#report(
        "D3",
        `the log of replica ${replica} begins at ${start}, but only offsets below ${this.#allowed} were to be deleted`,
      );
    }
    this.#starts.set(replica, start);
    this.#highest = Math.max(this.#highest, start);
  }

  /** I12: in the final state, no replica has records again that were deleted. */
  settled(replica: number, start: number): void {
    if (start >= this.#highest) return;
    this.#report(
      "I12",
      `the log of replica ${replica} begins at ${start}, but the log began at ${this.#highest} earlier`,
    );
  }

  /** After a restart, a replica learns the commit index again, and with it the start of its log. */
  restarted(replica: number): void {
    this.#starts.delete(replica);
  }
}
