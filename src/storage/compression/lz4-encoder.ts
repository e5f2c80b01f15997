/**
 * Writes an lz4 frame (lz4, `lz4_Frame_format.md` and `lz4_Block_format.md`). It uses greedy matching, as the reference
 * encoder does at its default level.
 */
import { concatBytes, putU32 } from "#base";

/**
 * The lz4 frame header: the magic number (4 bytes), the flags (independent blocks, no checksums), the maximum block
 * size (4 MiB), and the header checksum.
 */
const HEAD = Uint8Array.of(0x04, 0x22, 0x4d, 0x18, 0x60, 0x70, 0x73);
const BLOCK_BYTES = 4 * 1024 * 1024;
const SIZE_BYTES = 4;
const PLAIN_BLOCK = 0x80000000;
const REPEATED_BYTES_MIN = 4;
const DISTANCE_MAX = 65_535;
/**
 * The lz4 format requires a block's last match to start at least 12 bytes before the end of the block, and to end at
 * least 5 bytes before it.
 */
const START_MARGIN_BYTES = 12;
const END_MARGIN_BYTES = 5;
const HASH_BITS = 16;

/** Compresses `bytes` into one lz4 frame. This blocks the event loop, so servers do not use it. */
export function encodeLz4(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = [HEAD];
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    const plain = bytes.subarray(at, at + BLOCK_BYTES);
    const packed = encodeBlock(plain);
    const isPlain = packed.length >= plain.length;
    const size = new Uint8Array(SIZE_BYTES);
    putU32(size, 0, isPlain ? PLAIN_BLOCK + plain.length : packed.length);
    parts.push(size, isPlain ? plain : packed);
  }
  return concatBytes([...parts, new Uint8Array(SIZE_BYTES)]);
}

function encodeBlock(bytes: Uint8Array): Uint8Array {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const output = new Uint8Array(bytes.length + Math.ceil(bytes.length / 255) + 16);
  const seenAt = new Int32Array(2 ** HASH_BITS).fill(-DISTANCE_MAX - 1);
  let length = 0;
  let literalsAt = 0;
  const putRest = (count: number): void => {
    if (count < 15) return;
    let rest = count - 15;
    for (; rest >= 255; rest -= 255) output[length++] = 255;
    output[length++] = rest;
  };
  const putLiterals = (end: number, moreRepeated: number): void => {
    output[length++] = (Math.min(end - literalsAt, 15) << 4) | Math.min(moreRepeated, 15);
    putRest(end - literalsAt);
    output.set(bytes.subarray(literalsAt, end), length);
    length += end - literalsAt;
  };
  for (let at = 0; at + START_MARGIN_BYTES <= bytes.length;) {
    const word = view.getInt32(at, true);
    // Knuth's multiplicative hash.
    const slot = Math.imul(word, 0x9e3779b1) >>> (32 - HASH_BITS);
    const distance = at - (seenAt[slot] as number);
    seenAt[slot] = at;
    if (distance > DISTANCE_MAX || view.getInt32(at - distance, true) !== word) {
      at += 1;
      continue;
    }
    let end = at + REPEATED_BYTES_MIN;
    while (end < bytes.length - END_MARGIN_BYTES && bytes[end] === bytes[end - distance]) end += 1;
    putLiterals(at, end - at - REPEATED_BYTES_MIN);
    output[length++] = distance;
    output[length++] = distance >>> 8;
    putRest(end - at - REPEATED_BYTES_MIN);
    literalsAt = at = end;
  }
  putLiterals(bytes.length, 0);
  return output.slice(0, length);
}
