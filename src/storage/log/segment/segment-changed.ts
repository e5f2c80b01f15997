import { ProglogError } from "#base";
import * as limits from "../limits.ts";

/** The progress of the swap that last changed a segment, shared with the segment's readers. See `segment-editor.ts`. */
export interface SwapProgress {
  /**
   * In the `steps` phase, the segment's files are being changed and must not be read. In the `publishing` phase, the
   * files are final, but the log's in-memory state is still being updated.
   */
  phase: "steps" | "publishing" | "ended";
  /** Set if the swap failed and stopped the log. `phase` then no longer changes. */
  failure?: ProglogError;
  readonly isDeletion: boolean;
  readonly ended: Promise<void>;
}

/**
 * An edit has changed or removed a segment that a reader or a task was using. Its files may be gone, or have other
 * content under the same name, so the work must start again from the segment list.
 */
export class SegmentChanged extends ProglogError {
  readonly #swap: SwapProgress | undefined;

  constructor(swap?: SwapProgress) {
    super("UNAVAILABLE", "a segment of the log changed during the operation: try again");
    this.#swap = swap;
  }

  get swap(): SwapProgress | undefined {
    return this.#swap;
  }
}

/**
 * Runs a read, and retries it if an edit changes a segment during the read. A retry waits for the edit's swap to
 * finish, so an edit that called this during its own swap could deadlock.
 */
export async function retryAfterEdits<T>(read: () => Promise<T>): Promise<T> {
  let last: SwapProgress | undefined;
  for (let attempts = 0; ;) {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof SegmentChanged)) throw error;
      // Retention can delete thousands of segments in a row, which would exhaust the retry limit. So the first retry
      // after each segment deletion does not count towards that limit.
      const isNewDeletion = error.swap?.isDeletion === true && error.swap !== last;
      if (!isNewDeletion && ++attempts === limits.editRetriesMax) throw error;
      last = error.swap;
      await error.swap?.ended;
    }
  }
}
