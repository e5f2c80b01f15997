/** Node 20 has resizable buffers, but the types of ES2023 lack them. */
const ResizableBuffer = ArrayBuffer as unknown as new (
  bytes: number,
  options: { maxByteLength: number },
) => ArrayBuffer & { resize(bytes: number): void };

/** Shrinking overwrites the memory, so it is done in steps. */
const FREED_BYTES_PER_STEP = 256 * 1024;

/**
 * Words of 32 bits that grow without a copy, and go back to the system at once. An ordinary array would
 * stay until a full collection, which V8 delays in proportion to its size.
 */
export class ResizableWords {
  readonly #buffer: InstanceType<typeof ResizableBuffer>;

  constructor(lengthMax: number) {
    this.#buffer = new ResizableBuffer(0, { maxByteLength: 4 * lengthMax });
  }

  /** Returns a view of all words. New ones are 0, and take memory only when they are written. */
  growTo(length: number): Int32Array {
    this.#buffer.resize(4 * length);
    return new Int32Array(this.#buffer, 0, length);
  }

  /** Yields its work in bytes. The views must not be used again. */
  *free(): Generator<number, void> {
    while (this.#buffer.byteLength > 0) {
      const bytes = Math.min(this.#buffer.byteLength, FREED_BYTES_PER_STEP);
      this.#buffer.resize(this.#buffer.byteLength - bytes);
      yield bytes / 4;
    }
  }
}
