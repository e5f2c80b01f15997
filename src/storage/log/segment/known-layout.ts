import type { DiskFile } from "../disk/disk.ts";
import type { ChunkCache } from "../sorted/chunk-cache.ts";
import { type Layout, SortedFile } from "../sorted/sorted-file.ts";

/** The layout of a segment's file. A start does not read it, so the first use of the file does. */
export class KnownLayout {
  readonly #cache: ChunkCache;
  #layout: Layout | undefined;
  #finding: Promise<Layout> | undefined;

  constructor(cache: ChunkCache) {
    this.#cache = cache;
  }

  get isKnown(): boolean {
    return this.#layout !== undefined;
  }

  get sorted(): SortedFile | undefined {
    return this.#layout?.sorted;
  }

  /** For a file that this process has written. */
  set(sorted: SortedFile | undefined): void {
    this.#layout = { sorted, isCertain: true };
    this.cancel();
  }

  /** Discards the result of a running `find`, because the file may be replaced. */
  cancel(): void {
    this.#finding = undefined;
  }

  /** Lets the next reads see the disk again. */
  refresh(): void {
    this.#cache.forget(this.sorted?.frames.chunks ?? []);
    if (this.#layout?.isCertain === false) this.#layout = undefined;
  }

  async find(file: DiskFile, sizeBytes: number, salt: Uint8Array): Promise<SortedFile | undefined> {
    const finding = (this.#finding ??= SortedFile.open(file, { sizeBytes, salt }, this.#cache));
    try {
      const layout = await finding;
      if (this.#finding === finding) this.#layout = layout;
      return layout.sorted;
    } finally {
      if (this.#finding === finding) this.#finding = undefined;
    }
  }
}
