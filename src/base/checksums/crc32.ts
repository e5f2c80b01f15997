/**
 * Helpers for CRC-32 (IEEE). A CRC is the remainder of a polynomial division over GF(2), and appending `n` bytes
 * multiplies the remainder of the preceding bytes by x^(8n). So the checksum of a concatenation can be computed from
 * the checksums of its two parts. Polynomials are stored bit-reversed: bit 31 is the coefficient of x^0.
 */
import { FOLD_BYTES_MAX, Folder, FOR_CRC32 } from "./fold.ts";

const POLYNOMIAL = 0xedb88320;

/** `POWERS[k]` is x^(8 · 2^k) modulo the CRC polynomial. Multiplying a CRC by it shifts that CRC by 2^k bytes. */
const POWERS: readonly number[] = makePowers();

function makePowers(): number[] {
  const powers: number[] = [];
  for (let power = 1 << (31 - 8); powers.length < 32; power = times(power, power)) {
    powers.push(power);
  }
  return powers;
}

function times(a: number, b: number): number {
  let product = 0;
  let shifted = b;
  for (let rest = a; rest !== 0; rest <<= 1) {
    product ^= shifted & (rest >> 31);
    shifted = (shifted >>> 1) ^ (POLYNOMIAL & -(shifted & 1));
  }
  return product;
}

/**
 * Computes crc(A + B) from `first` = crc(A) and `second` = crc(B), where B is `secondBytes` long. It also works in
 * reverse: with `second` = crc(A + B), the result is crc(B).
 */
export function crc32Concat(first: number, second: number, secondBytes: number): number {
  let moved = first;
  for (let k = 0, rest = secondBytes; rest > 0; k++, rest >>>= 1) {
    if ((rest & 1) === 1) moved = times(POWERS[k] as number, moved);
  }
  return (moved ^ second) >>> 0;
}

/** The remainder of each byte value. */
const BYTE_TABLE: Int32Array = Int32Array.from({ length: 256 }, (_, byte) =>
  times(POWERS[0] as number, byte),
);

/**
 * Like zlib's `crc32` for the bytes in `[from, to)`. For a few dozen bytes, such as a header, this is faster than
 * creating a view and calling native code.
 */
export function shortCrc32(bytes: Uint8Array, from: number, to: number, before = 0): number {
  let register = ~before;
  for (let at = from; at < to; at++) {
    register = (BYTE_TABLE[(register ^ (bytes[at] as number)) & 0xff] as number) ^ (register >>> 8);
  }
  return ~register >>> 0;
}

/** The longest input for which `shortCrc32` is the faster choice. */
export const SHORT_CRC32_BYTES_MAX = 96;

type Crc32 = (bytes: Uint8Array, before?: number) => number;

/** The smallest input for which folding (see `fold.ts`) is used. On shorter input, zlib's CRC alone is just as fast. */
export const CRC32_FOLD_BYTES_MIN: number = 32 * 1024;
/**
 * Pass this as the previous checksum to start zlib with a CRC register of 0: zlib inverts the value on entry and exit.
 */
const ZERO_REGISTER = 0xffffffff;

/**
 * Wraps zlib's `crc32` so that long input is first shortened in WebAssembly (see `fold.ts`). This is almost twice as
 * fast, because Node builds zlib without the CPU's checksum instructions. `crc32` is a parameter because browsers also
 * load this folder, so it cannot import `node:zlib`.
 */
export function withFolding(crc32: Crc32): Crc32 {
  return (bytes, before = 0) => {
    let crc = before;
    let at = 0;
    while (bytes.length - at >= CRC32_FOLD_BYTES_MIN) {
      const folder = Folder.shared;
      if (folder === undefined) break;
      const chunk = bytes.subarray(at, at + FOLD_BYTES_MAX);
      folder.fold(FOR_CRC32, ~crc, chunk);
      crc = crc32(folder.result, ZERO_REGISTER);
      at += chunk.length;
    }
    // Node 20 can return 0 for an empty array, regardless of the previous checksum.
    return at === bytes.length ? crc : crc32(at === 0 ? bytes : bytes.subarray(at), crc);
  };
}
