import { concatBytes } from "#base";
import type { ProglogError } from "#base";

/** Reads exact byte counts from a stream, regardless of how the stream is split into chunks. */
export class ChunkReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #cutOff: () => ProglogError;
  #rest: Uint8Array = new Uint8Array(0);

  /** `cutOff` creates the error to throw if the stream ends before the requested number of bytes. */
  constructor(chunks: AsyncIterable<Uint8Array>, cutOff: () => ProglogError) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#cutOff = cutOff;
  }

  /** The next `length` bytes, as views of the chunks. */
  async *chunks(length: number): AsyncGenerator<Uint8Array, void, undefined> {
    for (let left = length; left > 0;) {
      if (await this.isAtEnd()) throw this.#cutOff();
      const chunk = this.#rest.subarray(0, left);
      this.#rest = this.#rest.subarray(chunk.length);
      left -= chunk.length;
      yield chunk;
    }
  }

  /** The next `length` bytes, as a copy. */
  async bytes(length: number): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of this.chunks(length)) chunks.push(chunk);
    return chunks.length === 1 ? new Uint8Array(chunks[0] as Uint8Array) : concatBytes(chunks);
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return true;
      this.#rest = next.value;
    }
    return false;
  }

  /** Closes the underlying stream, which releases its file or connection. */
  async close(): Promise<void> {
    await this.#chunks.return?.();
  }
}
