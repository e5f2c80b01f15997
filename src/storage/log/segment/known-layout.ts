import type { DiskFile } from "../disk/disk.ts";
import type { ChunkCache } from "../sorted/chunk-cache.ts";
import { type Layout, SortedFile } from "../sorted/sorted-file.ts";

/** The layout of a segment's file. A start does not read it, so the first use of the file does. */
export class KnownLayout {
  readonly #cache: ChunkCache;
  #layout: Layout | undefined;
  /** Whether the next use must look again. Until then, writers must still take a sorted file for one. */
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

  /** For a file that this process has written. */
  set(sorted: SortedFile | undefined): void {
    this.#layout = { sorted, isCertain: true };
    this.#isStale = false;
    this.cancel();
  }

  /** Discards the result of a running `find`, because the file may be replaced. */
  cancel(): void {
    this.#finding = undefined;
  }

  /** Lets the next reads see the disk again. */
  refresh(): void {
    this.#cache.forget(this.sorted?.frames.chunks ?? []);
    this.#isStale = this.#layout?.isCertain === false;
  }

  async find(file: DiskFile, sizeBytes: number, salt: Uint8Array): Promise<SortedFile | undefined> {
    const finding = (this.#finding ??= SortedFile.open(file, { sizeBytes, salt }, this.#cache));
    try {
      const found = await finding;
      if (this.#finding !== finding) return found.sorted;
      // A read error can hide all chunks.
      this.#layout = found.isCertain ? found : { ...found, sorted: found.sorted ?? this.sorted };
      this.#isStale = false;
      return this.sorted;
    } finally {
      if (this.#finding === finding) this.#finding = undefined;
    }
  }
}
