import { concatBytes } from "#base";
import type { ProglogError } from "#base";

/** Reads given numbers of bytes from chunks of any size. */
export class ChunkReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #cutOff: () => ProglogError;
  #rest: Uint8Array = new Uint8Array(0);

  /** `cutOff` creates the error for chunks that end too early. */
  constructor(chunks: AsyncIterable<Uint8Array>, cutOff: () => ProglogError) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#cutOff = cutOff;
  }

  /** The next `length` bytes, as views of the chunks. */
  async *pieces(length: number): AsyncGenerator<Uint8Array, void, undefined> {
    for (let left = length; left > 0;) {
      if (await this.isAtEnd()) throw this.#cutOff();
      const piece = this.#rest.subarray(0, left);
      this.#rest = this.#rest.subarray(piece.length);
      left -= piece.length;
      yield piece;
    }
  }

  /** The next `length` bytes, as a copy. */
  async bytes(length: number): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    for await (const piece of this.pieces(length)) pieces.push(piece);
    return pieces.length === 1 ? new Uint8Array(pieces[0] as Uint8Array) : concatBytes(pieces);
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return true;
      this.#rest = next.value;
    }
    return false;
  }

  /** Releases the file or the connection of the chunks. */
  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
