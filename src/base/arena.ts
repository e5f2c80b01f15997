/** A piece of the bytes of an `Arena`. Only the arena changes it. */
export interface Piece {
  /** The position in the arena's bytes. */
  at: number;
  readonly length: number;
}

/**
 * Many small pieces of bytes in one array. As long as none is removed, they stay in the order of
 * their creation without gaps, and copying all of them is copying one range.
 */
export class Arena {
  /** `add`, `pack` and `copyTo` can replace this array. */
  bytes: Uint8Array;
  #end: number;
  #usedBytes: number;

  /** Takes over the bytes of existing pieces, which the caller knows. */
  constructor(bytes: Uint8Array = new Uint8Array(0)) {
    this.bytes = bytes;
    this.#end = this.#usedBytes = bytes.length;
  }

  /** The size of all pieces that are not removed. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** The size of removed pieces that `copyTo` has not dropped yet. */
  get removedBytes(): number {
    return this.#end - this.#usedBytes;
  }

  /** Adds a piece of zeros behind all others. */
  add(length: number): Piece {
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

  remove({ length }: Piece): void {
    this.#usedBytes -= length;
  }

  /**
   * Copies all pieces to `at` and returns the end. `pieces` must be all that are not removed. Their
   * order must be that of their creation, unless some were removed.
   */
  copyTo(into: Uint8Array, at: number, pieces: Iterable<Piece>): number {
    if (this.removedBytes > 0) this.pack(pieces);
    into.set(this.bytes.subarray(0, this.#end), at);
    return at + this.#end;
  }

  /** Drops removed pieces, and puts the others into this order. */
  pack(pieces: Iterable<Piece>): void {
    const packed = new Uint8Array(this.#usedBytes);
    let end = 0;
    // Neighbours are copied together.
    let from = 0;
    let to = 0;
    const copy = (): void => packed.set(this.bytes.subarray(from, to), end - (to - from));
    for (const piece of pieces) {
      if (piece.at !== to) {
        copy();
        from = to = piece.at;
      }
      to += piece.length;
      piece.at = end;
      end += piece.length;
    }
    copy();
    this.bytes = packed;
    this.#end = end;
  }
}
