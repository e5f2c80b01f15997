import type { CopyAppend } from "../appends/compaction-rules.ts";
import type { CompactionLimits } from "./options.ts";
import type { Pace, Steps } from "./pace.ts";

export interface CopyWriterDeps {
  readonly limits: Pick<CompactionLimits, "uncommittedBytesMax">;
  readonly pace: Pick<Pace, "copy" | "isBusy">;
  readonly steps: Steps;
  /** Resolves when the entry is committed. After a rejection, the later promises are not awaited. */
  readonly propose: (append: CopyAppend) => Promise<unknown>;
}

/** Appends the entries of a copy at the allowed rate. */
export class CopyWriter {
  readonly #deps: CopyWriterDeps;
  /** Oldest first. */
  readonly #uncommitted: { readonly bytes: number; readonly done: Promise<unknown> }[] = [];
  #uncommittedBytes = 0;

  constructor(deps: CopyWriterDeps) {
    this.#deps = deps;
  }

  /** Rejects with the refusal of these or of earlier entries. */
  async write(entries: readonly CopyAppend[]): Promise<void> {
    const { limits, pace, steps, propose } = this.#deps;
    for (const entry of entries) {
      const bytes = entry.payload.length;
      // The appends of clients share their fsync with the copy, and wait longer for each further entry.
      await this.#waitUntil(pace.isBusy ? 0 : limits.uncommittedBytesMax - bytes);
      await pace.copy(bytes);
      this.#uncommitted.push({ bytes, done: propose(entry) });
      this.#uncommittedBytes += bytes;
      steps.count(bytes);
      if (steps.isDue) await steps.pause();
    }
  }

  /** Resolves when all entries are committed. */
  finish(): Promise<void> {
    return this.#waitUntil(0);
  }

  async #waitUntil(uncommittedBytes: number): Promise<void> {
    while (this.#uncommittedBytes > uncommittedBytes) {
      const oldest = this.#uncommitted.shift();
      if (oldest === undefined) return;
      await oldest.done;
      this.#uncommittedBytes -= oldest.bytes;
    }
  }
}
