import { freeBuffer } from "#base";
import { BAD_FRAME, claimedFrameBytes } from "../format/entry.ts";
import { CHUNK_HEAD_BYTES, readChunkHead, startsSortedChunk } from "./chunk-format.ts";
import { restoreChunk } from "./skeleton.ts";

const LENGTH_BYTES = 4;

/**
 * Converts a byte stream of frames and sorted chunks back into plain frames. The input can be split at any byte. Frames
 * are not verified here. Damaged bytes are output unchanged, so that the code that parses the frames reports the
 * damage.
 */
export class ChunkStream {
  /** How many bytes of the current frame are still to arrive. They are output unchanged. */
  #plainBytes = 0;
  /**
   * Buffers input that cannot be output yet. At first it holds only a frame's length field. If those bytes turn out to
   * begin a sorted chunk, it grows to hold the chunk's header, and then the whole chunk.
   */
  #buffer: Buffer | undefined;
  #length = 0;

  *take(input: Uint8Array): Generator<Uint8Array, void, undefined> {
    for (let rest = input; rest.length > 0;) {
      const plainBytes = this.#buffer === undefined ? this.#passPlain(rest) : 0;
      if (plainBytes > 0) yield rest.subarray(0, plainBytes);
      rest = rest.subarray(plainBytes);
      if (rest.length === 0) return;
      const buffer = (this.#buffer ??= Buffer.alloc(LENGTH_BYTES));
      const part = rest.subarray(0, buffer.length - this.#length);
      buffer.set(part, this.#length);
      this.#length += part.length;
      rest = rest.subarray(part.length);
      const complete = this.#length === buffer.length ? this.#complete(buffer) : undefined;
      if (complete !== undefined) yield complete;
    }
  }

  /** Returns how many bytes at the start of `bytes` belong to unsorted frames, and so can be output unchanged. */
  #passPlain(bytes: Uint8Array): number {
    let end = this.#plainBytes;
    while (end + LENGTH_BYTES <= bytes.length && !startsSortedChunk(bytes, end)) {
      end += frameBytesAt(bytes, end);
    }
    this.#plainBytes = Math.max(0, end - bytes.length);
    return Math.min(end, bytes.length);
  }

  /**
   * Handles a full `#buffer`. Returns the bytes to output, or enlarges the buffer and returns undefined if more of a
   * sorted chunk is needed.
   */
  #complete(buffer: Buffer): Uint8Array | undefined {
    const isChunk = startsSortedChunk(buffer, 0);
    const wantedBytes =
      buffer.length === LENGTH_BYTES
        ? CHUNK_HEAD_BYTES
        : (readChunkHead(buffer, 0)?.sizeBytes ?? 0);
    if (isChunk && wantedBytes > buffer.length) {
      this.#buffer = Buffer.allocUnsafeSlow(wantedBytes);
      this.#buffer.set(buffer);
      return undefined;
    }
    [this.#buffer, this.#length] = [undefined, 0];
    const frames = isChunk ? restoreChunk(buffer) : undefined;
    if (frames === undefined) this.#plainBytes = frameBytesAt(buffer, 0) - buffer.length;
    else freeBuffer(buffer.buffer);
    return frames ?? buffer;
  }
}

function frameBytesAt(bytes: Uint8Array, at: number): number {
  const total = claimedFrameBytes(bytes, at);
  return total === BAD_FRAME ? Infinity : total;
}
