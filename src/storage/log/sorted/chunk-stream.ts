import { freeBuffer } from "#base";
import { BAD_FRAME, claimedFrameBytes, SALT_BYTES } from "../format/entry.ts";
import { CHUNK_HEAD_BYTES, type ChunkHead, decodeDirectory, isIntactRun } from "./chunk-format.ts";
import { hasIntactPieces, piecesStart, readChunkHead, runsStart } from "./chunk-format.ts";
import { startsSortedChunk } from "./chunk-format.ts";
import { copySliceOf, hasMetadataCopy, mendMetadata } from "./chunk-metadata.ts";
import { restoreChunk } from "./skeleton.ts";

const LENGTH_BYTES = 4;

/** An `unprotected` chunk is intact, but has zeros in place of the copy of its metadata, as release 0.7.0 wrote it. */
export type ChunkCondition = "intact" | "unprotected" | "damaged";

/**
 * Converts a byte stream of frames and sorted chunks back into plain frames. The input can be split at any byte. Frames
 * are not verified here. A chunk that cannot be restored is output unchanged, so that the code that parses the frames
 * reports the damage.
 */
export class ChunkStream {
  /** The conditions of the chunks so far. */
  readonly conditions: Set<ChunkCondition> = new Set();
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
    const frames = isChunk ? this.#restore(buffer) : undefined;
    if (frames === undefined) this.#plainBytes = frameBytesAt(buffer, 0) - buffer.length;
    else freeBuffer(buffer.buffer);
    return frames ?? buffer;
  }

  #restore(chunk: Buffer): Buffer | undefined {
    const head = readChunkHead(chunk, 0);
    if (head === undefined) return undefined;
    const condition = conditionOf(head, chunk);
    this.conditions.add(condition);
    const { from, to } = copySliceOf(head);
    if (condition === "damaged") mendMetadata(head, chunk, chunk.subarray(from, to));
    return restoreChunk(chunk);
  }
}

/** Checks every byte of a pack's chunk after its head, except for the literals, which only their frames can verify. */
function conditionOf(head: ChunkHead, chunk: Buffer): ChunkCondition {
  const runs = decodeDirectory(head, chunk.subarray(CHUNK_HEAD_BYTES, piecesStart(head)));
  if (runs === undefined || !hasIntactPieces(head, chunk)) return "damaged";
  let end = runsStart(head);
  for (const run of runs) {
    if (!isIntactRun(run, chunk.subarray(end, (end += run.sizeBytes)))) return "damaged";
  }
  if (isZero(chunk.subarray(end))) return "unprotected";
  const isIntact =
    hasMetadataCopy(head, chunk, chunk) &&
    isZero(chunk.subarray(end, copySliceOf(head).from)) &&
    isZero(chunk.subarray(-SALT_BYTES));
  return isIntact ? "intact" : "damaged";
}

function isZero(bytes: Buffer): boolean {
  // A native comparison of each byte with its neighbour is much faster than a loop.
  return (bytes[0] ?? 0) === 0 && bytes.subarray(1).equals(bytes.subarray(0, -1));
}

function frameBytesAt(bytes: Uint8Array, at: number): number {
  const total = claimedFrameBytes(bytes, at);
  return total === BAD_FRAME ? Infinity : total;
}
