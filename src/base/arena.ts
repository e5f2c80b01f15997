/** A chunk of an `Arena`'s bytes. Only the arena may modify these fields. */
export interface ArenaChunk {
  /** The position in the arena's bytes. */
  at: number;
  readonly length: number;
}

/**
 * Stores many small chunks in one array. Until a chunk is removed, they are contiguous and in creation order, so a
 * single range copy copies them all.
 */
export class Arena {
  /** `add`, `pack` and `copyTo` can replace this array. */
  bytes: Uint8Array;
  #end: number;
  #usedBytes: number;

  /** Takes ownership of `bytes`, which hold existing chunks whose positions the caller tracks. */
  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    this.bytes = bytes;
    this.#end = this.#usedBytes = bytes.length;
  }

  /** The total size of the live chunks. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** The size of the removed chunks that `copyTo` has not reclaimed yet. */
  get removedBytes(): number {
    return this.#end - this.#usedBytes;
  }

  /** Appends a zero-filled chunk. */
  add(length: number): ArenaChunk {
    const at = this.#end;
    this.#end += length;
    this.#usedBytes += length;
    if (this.#end <= this.bytes.length) {
      this.bytes.fill(0, at, this.#end);
    } else {
      const larger = new Uint8Array(Math.max(this.#end, 2 * this.bytes.length));
      larger.set(this.bytes.subarray(0, at));
      this.bytes = larger;
    }
    return { at, length };
  }

  remove({ length }: ArenaChunk): void {
    this.#usedBytes -= length;
  }

  /**
   * Copies all live chunks to position `at` of `into`, and returns the end position. `chunks` must list all of them.
   *
   * If any chunk was removed, the chunks are written in the order of that list. Otherwise the arena's array is copied
   * as it is, so the list must then be in creation order.
   */
  copyTo(into: Uint8Array, at: number, chunks: Iterable<ArenaChunk>): number {
    if (this.removedBytes > 0) this.pack(chunks);
    into.set(this.bytes.subarray(0, this.#end), at);
    return at + this.#end;
  }

  /** Reclaims removed chunks, and lays out the live chunks in the given order. */
  pack(chunks: Iterable<ArenaChunk>): void {
    const packed = new Uint8Array(this.#usedBytes);
    let end = 0;
    // Adjacent chunks are copied in one operation.
    let from = 0;
    let to = 0;
    const copy = (): void => packed.set(this.bytes.subarray(from, to), end - (to - from));
    for (const chunk of chunks) {
      if (chunk.at !== to) {
        copy();
        from = to = chunk.at;
      }
      to += chunk.length;
      chunk.at = end;
      end += chunk.length;
    }
    copy();
    this.bytes = packed;
    this.#end = end;
  }
}
