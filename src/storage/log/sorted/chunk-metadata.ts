/**
 * No entry of a sorted chunk can be restored without the chunk's *metadata*: its head, directory and pieces. The chunk
 * therefore ends with a copy of them:
 *
 *     head · directory · pieces · literals · runs · zeros · directory · pieces · head · salt
 *
 * All entry data lies between the two versions. A bad disk block can therefore touch both only if it also covers
 * everything that they describe.
 *
 * Release 0.7.0 wrote zeros in place of the copy. In such a chunk, the checksums can still correct one
 * flipped bit in each part.
 */
import { equalBytes } from "#base";
import { SALT_BYTES } from "../format/entry.ts";
import { CHUNK_HEAD_BYTES, type ChunkHead, checksumOf, literalsStart } from "./chunk-format.ts";
import { piecesStart, readChunkHead } from "./chunk-format.ts";
import type { Slice } from "./skeleton.ts";

/** The *trailer* is the fixed-size end of a chunk: the copy of the head, and the salt. */
export const CHUNK_TRAILER_BYTES: number = CHUNK_HEAD_BYTES + SALT_BYTES;
/** The IEEE polynomial of CRC-32, with its bits reversed. */
const POLYNOMIAL = 0xedb88320;

/** The padding that a chunk needs for the copy of its metadata. */
export function copyBytesOf(directoryBytes: number, piecesBytes: number): number {
  return directoryBytes + piecesBytes + CHUNK_TRAILER_BYTES;
}

/** The position in the chunk of the copy of its directory and pieces. */
export function copySliceOf({ sizeBytes, directoryBytes, piecesBytes }: ChunkHead): Slice {
  const from = Math.max(0, sizeBytes - copyBytesOf(directoryBytes, piecesBytes));
  return { from, to: from + directoryBytes + piecesBytes };
}

/** Copies the metadata to the end of a whole chunk. The salt stays as it is. */
export function writeMetadataCopy(chunk: Buffer, head: ChunkHead): void {
  const { from, to } = copySliceOf(head);
  chunk.copy(chunk, from, CHUNK_HEAD_BYTES, literalsStart(head));
  chunk.copy(chunk, to, 0, CHUNK_HEAD_BYTES);
}

/** Whether `end`, the last bytes of a chunk, has an exact copy of the metadata at the start of `start`. */
export function hasMetadataCopy(head: ChunkHead, start: Uint8Array, end: Uint8Array): boolean {
  const headAt = end.length - CHUNK_TRAILER_BYTES;
  const copyAt = end.length - copyBytesOf(head.directoryBytes, head.piecesBytes);
  return (
    copyAt >= 0 &&
    equalBytes(
      end.subarray(copyAt, headAt),
      start.subarray(CHUNK_HEAD_BYTES, literalsStart(head)),
    ) &&
    equalBytes(end.subarray(headAt, -SALT_BYTES), start.subarray(0, CHUNK_HEAD_BYTES))
  );
}

/**
 * Adds a segment's salt to a chunk's trailer. Without the salt, a client could end a record with bytes that look like
 * the trailer of a chunk.
 */
export function saltChunk(chunk: Uint8Array, salt: Uint8Array): void {
  chunk.set(salt, chunk.length - SALT_BYTES);
}

/** Decodes the copy of the head from the trailer at `at`. Returns undefined if there is no intact trailer there. */
export function readChunkTrailer(
  bytes: Uint8Array,
  at: number,
  salt: Uint8Array,
): ChunkHead | undefined {
  const stored = bytes.subarray(at + CHUNK_HEAD_BYTES, at + CHUNK_TRAILER_BYTES);
  return equalBytes(stored, salt) ? readChunkHead(bytes, at) : undefined;
}

/** Decodes a chunk's head that has one flipped bit. Returns undefined for any other bytes. */
export function correctedHead(bytes: Uint8Array, at: number): ChunkHead | undefined {
  const head = Uint8Array.from(bytes.subarray(at, at + CHUNK_HEAD_BYTES));
  for (let bit = 0; bit < 8 * head.length; bit++) {
    flip(head, bit);
    const found = readChunkHead(head, 0);
    if (found !== undefined) return found;
    flip(head, bit);
  }
  return undefined;
}

/**
 * Repairs the directory and the pieces in memory, as far as possible. `start` has the chunk's first bytes, and may end
 * after the directory. `copy` has the bytes at `copySliceOf`.
 */
export function mendMetadata(head: ChunkHead, start: Uint8Array, copy: Uint8Array): void {
  const piecesAt = piecesStart(head);
  mend(
    start.subarray(CHUNK_HEAD_BYTES, piecesAt),
    copy.subarray(0, head.directoryBytes),
    head.directoryChecksum,
  );
  if (start.length < literalsStart(head)) return;
  mend(
    start.subarray(piecesAt, literalsStart(head)),
    copy.subarray(head.directoryBytes),
    head.piecesChecksum,
  );
}

function mend(part: Uint8Array, copy: Uint8Array, checksum: number): void {
  if (checksumOf(part) === checksum) return;
  if (copy.length === part.length && checksumOf(copy) === checksum) part.set(copy);
  else correctBit(part, checksum);
}

/**
 * Corrects `bytes` if one flipped bit explains their wrong checksum. A CRC is linear, so the difference between the two
 * checksums depends only on that bit's distance from the end, and differs for all distances below 2^32.
 */
function correctBit(bytes: Uint8Array, checksum: number): void {
  const difference = checksumOf(bytes) ^ checksum;
  for (let bit = 8 * bytes.length - 1, effect = POLYNOMIAL | 0; bit >= 0; bit--) {
    if (effect === difference) {
      flip(bytes, bit);
      return;
    }
    effect = (effect >>> 1) ^ (effect & 1 ? POLYNOMIAL : 0);
  }
}

function flip(bytes: Uint8Array, bit: number): void {
  bytes[bit >>> 3] = (bytes[bit >>> 3] as number) ^ (1 << (bit & 7));
}
