import { damaged } from "./failures.ts";
import { afterSkippableFrames } from "./skippable-frames.ts";

const MAGIC = 0xfd2fb528;
/** The sizes of the optional frame header fields, indexed by the value of each field's two-bit flag. */
const DICTIONARY_ID_BYTES = [0, 1, 2, 4] as const;
const CONTENT_SIZE_BYTES = [0, 2, 4, 8] as const;
/** The format adds this offset to a two-byte content size. */
const TWO_BYTES_BASE = 256;
const BLOCK_HEAD_BYTES = 3;
/** Block types. A run (RLE) block holds a single byte to repeat. */
const RUN = 1;
const COMPRESSED = 2;
const RESERVED = 3;
/** The maximum decompressed size of a block. */
const BLOCK_BYTES_MAX = 128 * 1024;

/** Lower and upper bounds on the decompressed size of zstd frames. The bounds hold only if the frames are valid. */
export interface ContentSize {
  bytesMin: number;
  bytesMax: number;
}

/**
 * Computes bounds on the decompressed size from the zstd frame and block headers alone (RFC 8878, section 3.1). Throws
 * `CORRUPT_BATCH` unless the input consists of complete frames.
 */
export function measureZstdFrames(block: Uint8Array): ContentSize {
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  const size = { bytesMin: 0, bytesMax: 0 };
  let at = afterSkippableFrames(view, 0);
  do at = afterSkippableFrames(view, measureFrame(view, at, size));
  while (at < block.length);
  if (at > block.length) throw damaged("zstd");
  return size;
}

/** Adds the decompressed size bounds of the frame at `start` to `size`. Returns the position after the frame. */
function measureFrame(view: DataView, start: number, size: ContentSize): number {
  if (start + 5 > view.byteLength || view.getUint32(start, true) !== MAGIC) throw damaged("zstd");
  const flags = view.getUint8(start + 4);
  // A single-segment frame has no window descriptor, and always has the content size field.
  const isSingleSegment = (flags & 0x20) !== 0;
  const sizeAt = start + (isSingleSegment ? 5 : 6) + (DICTIONARY_ID_BYTES[flags & 3] as number);
  const sizeBytes = Math.max(isSingleSegment ? 1 : 0, CONTENT_SIZE_BYTES[flags >>> 6] as number);
  let at = sizeAt + sizeBytes;
  let bytesMin = 0;
  let bytesMax = 0;
  for (let isLast = false; !isLast;) {
    if (at + BLOCK_HEAD_BYTES > view.byteLength) throw damaged("zstd");
    const head = view.getUint16(at, true) + view.getUint8(at + 2) * 65_536;
    const type = (head >>> 1) & 3;
    if (type === RESERVED) throw damaged("zstd");
    isLast = (head & 1) === 1;
    at += BLOCK_HEAD_BYTES + (type === RUN ? 1 : head >>> 3);
    bytesMin += type === COMPRESSED ? 0 : head >>> 3;
    bytesMax += type === COMPRESSED ? BLOCK_BYTES_MAX : head >>> 3;
  }
  if (sizeBytes > 0) {
    let declared = sizeBytes === 2 ? TWO_BYTES_BASE : 0;
    for (let i = 0; i < sizeBytes; i++) declared += view.getUint8(sizeAt + i) * 256 ** i;
    if (declared < bytesMin || declared > bytesMax) throw damaged("zstd");
    bytesMin = bytesMax = declared;
  }
  size.bytesMin += bytesMin;
  size.bytesMax += bytesMax;
  const checksumBytes = (flags & 0x04) === 0 ? 0 : 4;
  return at + checksumBytes;
}
