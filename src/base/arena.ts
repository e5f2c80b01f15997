import type { ByteSnapshot } from "./byte-snapshot.ts";

/** Packing fewer removed bytes is not worth a new array. */
const REMOVED_BYTES_MIN = 65_536;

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
  /** `add` and `pack` can replace this array. */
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

  /** Whether removed chunks take so much space that the owner should call `pack`. */
  get isSparse(): boolean {
    return this.#end - this.#usedBytes > Math.max(REMOVED_BYTES_MIN, this.#usedBytes);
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
   * Returns the live chunks without copying them. The arena never reuses bytes, so the snapshot stays valid as long as
   * the owner does not overwrite a chunk.
   *
   * If any chunk was removed, `chunks` must list all live ones, and gives their order. Otherwise it is not called, so its
   * order must then be that of their creation.
   */
  snapshot(chunks: () => Iterable<ArenaChunk>): ByteSnapshot {
    const { bytes } = this;
    const bounds = this.#end === this.#usedBytes ? [0, this.#end] : boundsOf(chunks());
    return {
      length: this.#usedBytes,
      *pieces() {
        for (let at = 0; at < bounds.length; at += 2) {
          yield bytes.subarray(bounds[at], bounds[at + 1]);
        }
      },
    };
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

/** The start and the end of each run of adjacent chunks. */
function boundsOf(chunks: Iterable<ArenaChunk>): number[] {
  const bounds: number[] = [];
  let from = 0;
  let to = 0;
  for (const { at, length } of chunks) {
    if (at !== to) {
      bounds.push(from, to);
      from = at;
    }
    to = at + length;
  }
  bounds.push(from, to);
  return bounds;
}
