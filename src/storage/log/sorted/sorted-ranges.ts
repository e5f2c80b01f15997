/**
 * The file of a sorted segment consists of *ranges*, and ends with a plain fence. Each range begins with a *range
 * fence*, which stores the range's length, and contains either one sorted chunk or plain frames. So the file describes
 * itself: its first fence shows whether it is sorted, and one read for each range finds all chunks.
 */
import { equalBytes } from "#base";
import type { DiskFile } from "../disk/disk.ts";
import { FileWindow } from "../disk/file-window.ts";
import { FENCE_BYTES, FENCE_SALT_AT, isIntactFence, rangeBytesOf } from "../format/entry.ts";
import { readFence, writeFence } from "../format/entry.ts";
import { CHUNK_HEAD_BYTES, readChunkHead, type SortedChunk } from "./chunk-format.ts";
import { CHUNK_TRAILER_BYTES, correctedHead, readChunkTrailer } from "./chunk-metadata.ts";

/** One read covers the trailer of a chunk, and the fence and the head of the next range. */
const BORDER_BYTES = CHUNK_TRAILER_BYTES + FENCE_BYTES + CHUNK_HEAD_BYTES;

export interface SegmentFile {
  readonly sizeBytes: number;
  readonly salt: Uint8Array;
}

export interface Ranges {
  readonly chunks: SortedChunk[];
  /** Each range fence re-encoded as an ordinary fence, without the range length. Keyed by file position. */
  readonly fences: Map<number, Uint8Array>;
  /** The position at which the last range that was found ends. It lies beyond the end of a truncated file. */
  endPosition: number;
  /** Whether a range fence, a chunk's head or the final fence is damaged or missing. */
  isDamaged: boolean;
  /** Whether a chunk has no intact trailer, as in the files of release 0.7.0. */
  lacksCopies: boolean;
  /** False if damage or a read error may have prevented a chunk from being detected. */
  isCertain: boolean;
}

/**
 * Finds the ranges of a file. A plain file has none. One bad block can destroy a range fence together with the head of
 * its chunk. The next range fence is then found by searching for the salt, and the chunk by its trailer.
 */
export async function findRanges(
  file: Pick<DiskFile, "read">,
  { sizeBytes, salt }: SegmentFile,
): Promise<Ranges> {
  const window = new FileWindow(file, sizeBytes, BORDER_BYTES);
  const flags = { isDamaged: false, lacksCopies: false, isCertain: true };
  const ranges: Ranges = { chunks: [], fences: new Map(), endPosition: 0, ...flags };
  let position = 0;
  let hasFinalFence = false;
  while (await window.load(position, FENCE_BYTES)) {
    const { bytes } = window;
    const at = window.at(position);
    const isFence = hasFence(bytes, at, salt);
    const rangeBytes = isFence ? rangeBytesOf(bytes, at) : undefined;
    hasFinalFence = isFence && rangeBytes === undefined;
    if (hasFinalFence) break;
    if (isFence) ranges.fences.set(position, plainFence(bytes, at, salt));
    const start = position + FENCE_BYTES;
    const intactHead = readChunkHead(bytes, at + FENCE_BYTES);
    const head = intactHead ?? correctedHead(bytes, at + FENCE_BYTES);
    const bodyBytes = rangeBytes ?? head?.sizeBytes;
    const end =
      bodyBytes === undefined
        ? await nextRangeFence(new FileWindow(file, sizeBytes), position + 1, salt)
        : start + bodyBytes;
    const chunkEnd = end === Infinity ? sizeBytes - FENCE_BYTES : end;
    const trailerAt = chunkEnd - CHUNK_TRAILER_BYTES;
    const copy =
      trailerAt >= start && (await window.load(trailerAt, CHUNK_TRAILER_BYTES))
        ? readChunkTrailer(window.bytes, window.at(trailerAt), salt)
        : undefined;
    if (head !== undefined) {
      ranges.chunks.push({ ...head, position: start });
    } else if (copy !== undefined) {
      ranges.chunks.push({ ...copy, position: chunkEnd - copy.sizeBytes });
    }
    ranges.lacksCopies ||= head !== undefined && copy === undefined;
    ranges.isDamaged ||= !isFence || ((head ?? copy) !== undefined && intactHead === undefined);
    ranges.isCertain &&= isFence;
    if (end !== Infinity) ranges.endPosition = end;
    position = end;
  }
  ranges.isDamaged ||= !hasFinalFence;
  ranges.isCertain &&= window.lastHole === undefined;
  return ranges;
}

function hasFence(bytes: Uint8Array, at: number, salt: Uint8Array): boolean {
  const stored = bytes.subarray(at + FENCE_SALT_AT, at + FENCE_BYTES);
  return equalBytes(stored, salt) && isIntactFence(bytes, at);
}

function plainFence(bytes: Uint8Array, at: number, salt: Uint8Array): Uint8Array {
  const fence = new Uint8Array(FENCE_BYTES);
  writeFence(fence, 0, readFence(bytes, at), salt);
  return fence;
}

/** The position of the first range fence at or after `from`; `Infinity` if there is none. */
async function nextRangeFence(window: FileWindow, from: number, salt: Uint8Array): Promise<number> {
  for (let position = from; await window.load(position, FENCE_BYTES);) {
    const { bytes } = window;
    const at = bytes.indexOf(salt, window.at(position) + FENCE_SALT_AT) - FENCE_SALT_AT;
    if (at < 0) {
      position = window.end - FENCE_BYTES + 1;
      continue;
    }
    position += at - window.at(position);
    if (isIntactFence(bytes, at) && rangeBytesOf(bytes, at) !== undefined) return position;
    position += 1;
  }
  return Infinity;
}
