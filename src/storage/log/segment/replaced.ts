import { ProglogError } from "#base";
import * as limits from "../limits.ts";

/**
 * Thrown by each use of a segment that a sparse one replaces. Its files are deleted, or have other content
 * under the same name. A read that went on without it could miss a batch or an abort, so it begins again.
 */
export class SegmentReplaced extends ProglogError {
  /** Resolves when the log has the new segment. */
  readonly #installed: Promise<void>;

  constructor(installed: Promise<void>) {
    super("UNAVAILABLE", "segments were merged during the read: try again");
    this.#installed = installed;
  }

  untilInstalled(): Promise<void> {
    return this.#installed;
  }
}

/** Runs a read, and repeats it if one of its segments was replaced. It must not hold a segment's gate. */
export async function besideMerges<T>(read: () => Promise<T>): Promise<T> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof SegmentReplaced) || attempts === limits.mergedReadsMax) throw error;
      await error.untilInstalled();
    }
  }
}
