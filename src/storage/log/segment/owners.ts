import { ProglogError } from "#base";

/**
 * Keeps a change of a segment's file apart from other changes, and from truncations. Repairs, rewrites,
 * tiering and the scrub prepare their change without the lock, because that can take minutes. They read
 * `cuts` before, and pass it to `change`, which refuses them if the log was truncated meanwhile.
 *
 * A copy from before a truncation would bring truncated entries back. The truncation can also have made
 * the segment the active one. The appender has its file open then, and would write to a deleted file.
 */
export class RepairLock {
  /** Incremented when a truncation begins and when it ends, so that a value read during one is outdated too. */
  #cuts = 0;
  #isCutting = false;
  #changing: Promise<unknown> = Promise.resolve();

  /** Changes with every truncation. */
  get cuts(): number {
    return this.#cuts;
  }

  /** Whether a truncation is running, or has run since `cuts` was read. */
  hasCutSince(cuts: number): boolean {
    return cuts !== this.#cuts || this.#isCutting;
  }

  /** Truncates after the running change is done. Changes that were prepared before are refused. */
  async cut<T>(work: () => Promise<T>): Promise<T> {
    this.#cuts++;
    this.#isCutting = true;
    await this.#changing;
    try {
      return await work();
    } finally {
      this.#isCutting = false;
      this.#cuts++;
    }
  }

  /** Resolves after the changes that are running or waiting. Throws like `change`. */
  untilChanged(cuts: number): Promise<void> {
    return this.change(cuts, () => Promise.resolve());
  }

  /**
   * Changes the files of a segment, one at a time. Throws `UNAVAILABLE` if the log was truncated
   * since `cuts` was read, or if `cuts` is false because a new segment is active.
   */
  async change(cuts: number | false, work: () => Promise<void>): Promise<void> {
    const changed = this.#changing.then(() => {
      if (cuts !== false && !this.hasCutSince(cuts)) return work();
      throw changedMeanwhile();
    });
    this.#changing = changed.catch(() => undefined);
    await changed;
  }
}

const CHANGED_MEANWHILE =
  "the end of the log, or this segment, was changed while its copy was written";

/** The error if a segment was changed while its new file was written. */
export function changedMeanwhile(): ProglogError {
  return new ProglogError("UNAVAILABLE", CHANGED_MEANWHILE);
}

export function isChangedMeanwhile(error: unknown): boolean {
  return error instanceof ProglogError && error.message === CHANGED_MEANWHILE;
}
