import type { CopyAppend } from "../appends/compaction-rules.ts";
import type { CompactionLimits } from "./options.ts";
import type { Pace, Steps } from "./pace.ts";

export interface CopyWriterDeps {
  readonly limits: Pick<CompactionLimits, "uncommittedBytesMax">;
  readonly pace: Pick<Pace, "burstBytes" | "copy" | "isBusy">;
  readonly steps: Steps;
  /**
   * Resolves when the entry is committed. Once one of these promises rejects, the writer stops awaiting the later ones,
   * so the implementation must handle their rejections.
   */
  readonly propose: (append: CopyAppend) => Promise<unknown>;
}

/** Appends the entries of a compacted copy to the log, within compaction's rate limit. */
export class CopyWriter {
  readonly #deps: CopyWriterDeps;
  /** The proposed entries whose commit has not been awaited yet, oldest first. */
  readonly #uncommitted: { readonly bytes: number; readonly done: Promise<unknown> }[] = [];
  #uncommittedBytes = 0;

  constructor(deps: CopyWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Proposes the entries, and waits for commits only as needed to limit the uncommitted bytes. Rejects if an awaited
   * entry fails. That entry may come from an earlier call.
   */
  async write(entries: readonly CopyAppend[]): Promise<void> {
    const { limits, pace, steps, propose } = this.#deps;
    for (let at = 0; at < entries.length;) {
      // While clients are appending, write one entry at a time. Client appends share an fsync with compaction's
      // entries, so each extra entry would add to client latency. On an idle server, write several entries together.
      // That saves event loop time, most of which goes to the fixed overhead of each write and fsync.
      const { isBusy } = pace;
      const groupBytesMax = Math.min(pace.burstBytes, limits.uncommittedBytesMax / 2);
      const group = firstEntries(entries.slice(at), isBusy ? 0 : groupBytesMax);
      const groupBytes = group.reduce((sum, { payload }) => sum + payload.length, 0);
      await this.#waitUntil(isBusy ? 0 : limits.uncommittedBytesMax - groupBytes);
      await pace.copy(groupBytes);
      for (const entry of group) {
        this.#uncommitted.push({ bytes: entry.payload.length, done: propose(entry) });
      }
      this.#uncommittedBytes += groupBytes;
      at += group.length;
      steps.count(groupBytes);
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

/** The leading entries that fit into `bytesMax`, but at least one. */
function firstEntries(entries: readonly CopyAppend[], bytesMax: number): readonly CopyAppend[] {
  let bytes = 0;
  const count = entries.findIndex(({ payload }) => (bytes += payload.length) > bytesMax);
  return count < 0 ? entries : entries.slice(0, Math.max(1, count));
}
