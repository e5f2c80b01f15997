import type { DiskFile } from "../disk/disk.ts";
import type { ChunkCache } from "../sorted/chunk-cache.ts";
import { type Layout, SortedFile } from "../sorted/sorted-file.ts";

/** Caches whether a segment's file is sorted. The layout is read on the first use of the file, not at startup. */
export class KnownLayout {
  readonly #cache: ChunkCache;
  #layout: Layout | undefined;
  /**
   * Whether the layout must be read again on the next use of the file. The old layout is kept until then, because
   * writers must not mistake a sorted file for an unsorted one.
   */
  #isStale = false;
  #finding: Promise<Layout> | undefined;

  constructor(cache: ChunkCache) {
    this.#cache = cache;
  }

  get isKnown(): boolean {
    return this.#layout !== undefined && !this.#isStale;
  }

  get sorted(): SortedFile | undefined {
    return this.#layout?.sorted;
  }

  /** Sets the layout of a file that this process has written. */
  set(sorted: SortedFile | undefined): void {
    this.#layout = { sorted, isCertain: true };
    this.#isStale = false;
    this.cancel();
  }

  /** Prevents a running `find` from caching its result, which would be stale if the segment's file is now replaced. */
  cancel(): void {
    this.#finding = undefined;
  }

  /** Drops the cached chunks and marks an uncertain layout as stale, so that the next reads go to the disk. */
  refresh(): void {
    this.#cache.forget(this.sorted?.frames.chunks ?? []);
    this.#isStale = this.#layout?.isCertain === false;
  }

  async find(file: DiskFile, sizeBytes: number, salt: Uint8Array): Promise<SortedFile | undefined> {
    const finding = (this.#finding ??= SortedFile.open(file, { sizeBytes, salt }, this.#cache));
    try {
      const found = await finding;
      if (this.#finding !== finding) return found.sorted;
      // After a read error, a sorted file can appear to have no sorted chunks. Keep the previous layout in that case.
      this.#layout = found.isCertain ? found : { ...found, sorted: found.sorted ?? this.sorted };
      this.#isStale = false;
      return this.sorted;
    } finally {
      if (this.#finding === finding) this.#finding = undefined;
    }
  }
}
