/**
 * Arrays of 32-bit words that grow without copying, and whose memory can be returned to the OS immediately. An ordinary
 * or shared array would stay until a full garbage collection, which V8 delays in proportion to its size.
 */

/** Node 20 has resizable buffers, but the types of ES2023 lack them. */
export type Resizable = ArrayBuffer & { resize(bytes: number): void };
const ResizableBuffer = ArrayBuffer as unknown as new (
  bytes: number,
  options: { maxByteLength: number },
) => Resizable;

/** Shrinking a buffer overwrites the released memory. Do it in steps of this size, to avoid blocking the event loop. */
const FREED_BYTES_PER_STEP = 256 * 1024;

export function resizableWords(length: number, lengthMax: number): Resizable {
  return new ResizableBuffer(4 * Math.min(length, lengthMax), { maxByteLength: 4 * lengthMax });
}

/** Returns a view of the buffer at its current size. A fixed-length view is faster than a length-tracking view. */
export function wordsIn(buffer: Resizable): Int32Array {
  return new Int32Array(buffer, 0, buffer.byteLength / 4);
}

/**
 * Grows the buffer to `length` 32-bit words, and returns a view of the whole buffer. The added words are 0, and use no
 * physical memory until they are written.
 */
export function growWords(buffer: Resizable, length: number): Int32Array {
  buffer.resize(4 * length);
  return wordsIn(buffer);
}

/**
 * Frees the buffers, and yields the work done, in bytes. Views of the buffers must not be used afterwards. It is safe
 * to pass a buffer that was transferred to a worker thread whose job then failed, because a detached buffer has length
 * 0.
 */
export function* freeWords(...buffers: readonly Resizable[]): Generator<number, void> {
  for (const buffer of buffers) {
    while (buffer.byteLength > 0) {
      const bytes = Math.min(buffer.byteLength, FREED_BYTES_PER_STEP);
      buffer.resize(buffer.byteLength - bytes);
      yield bytes / 4;
    }
  }
}
