/**
 * Zigzag varints as in Protocol Buffers and Kafka: seven bits per byte, low bits first, with the sign in the lowest
 * bit. Values that are not safe integers are rejected.
 */

/** Below this, a zigzag varint fits into 31 bits, so that fast bit operations are exact. */
const SMALL = 2 ** 30;

/** The size of `value` as a zigzag varint, in bytes. */
export function varintSize(value: number): number {
  let magnitude = value < 0 ? -value - 1 : value;
  if (magnitude < 64) return 1;
  if (magnitude < 8_192) return 2;
  if (magnitude < 1_048_576) return 3;
  let size = 4;
  for (magnitude = Math.floor(magnitude / 134_217_728); magnitude > 0; size++) {
    magnitude = Math.floor(magnitude / 128);
  }
  return size;
}

/** Writes `value` at `at`. Returns the position after it. */
export function putVarint(bytes: Uint8Array, at: number, value: number): number {
  const sign = value < 0 ? 1 : 0;
  const magnitude = value < 0 ? -value - 1 : value;
  if (magnitude >= SMALL) return putLongVarint(bytes, at, magnitude, sign);
  let rest = (magnitude << 1) | sign;
  let next = at;
  for (; rest >= 128; rest >>>= 7) bytes[next++] = 0x80 | (rest & 127);
  bytes[next] = rest;
  return next + 1;
}

function putLongVarint(bytes: Uint8Array, at: number, value: number, sign: number): number {
  // Zigzag encoding doubles the value, which could exceed the safe integer range. To avoid that, write the sign and the
  // low six bits as the first byte, and encode the remaining bits separately.
  bytes[at] = 0x80 | ((value % 64) << 1) | sign;
  let magnitude = Math.floor(value / 64);
  let next = at + 1;
  while (magnitude >= 128) {
    bytes[next++] = 0x80 | (magnitude % 128);
    magnitude = Math.floor(magnitude / 128);
  }
  bytes[next] = magnitude;
  return next + 1;
}

/** Returned by `VarintReader` if a varint is truncated or its value is too large. */
export const VARINT_INVALID: number = NaN;

/** Reads consecutive varints and advances `at`. Never reads beyond `end`. */
export class VarintReader {
  bytes: Uint8Array;
  at: number;
  end: number;

  constructor(bytes: Uint8Array, at: number, end: number) {
    this.bytes = bytes;
    this.at = at;
    this.end = end;
  }

  /** Reads a VARINT or VARLONG of Kafka. Returns `VARINT_INVALID` if it is invalid. */
  read(): number {
    if (this.at >= this.end) return VARINT_INVALID;
    const first = this.bytes[this.at++] as number;
    if (first < 128) return (first >>> 1) ^ -(first & 1);
    // Most record lengths have two bytes. Integer operations are faster than the general case.
    const second = this.at < this.end ? (this.bytes[this.at] as number) : 128;
    if (second >= 128) return this.#readLong(first);
    this.at += 1;
    const both = (second << 7) | (first & 127);
    return (both >>> 1) ^ -(both & 1);
  }

  #readLong(first: number): number {
    let magnitude = (first & 127) >>> 1;
    let scale = 64;
    // Ten bytes hold 64 bits. Values above 2^53 are rejected below.
    for (let count = 1; count < 10 && this.at < this.end; count++) {
      const byte = this.bytes[this.at++] as number;
      magnitude += (byte & 127) * scale;
      scale *= 128;
      if (byte < 128) {
        if (magnitude > Number.MAX_SAFE_INTEGER) return VARINT_INVALID;
        return (first & 1) === 1 ? -magnitude - 1 : magnitude;
      }
    }
    return VARINT_INVALID;
  }
}
