import { tooLarge } from "./failures.ts";

/** For byte ranges up to about this length, a byte-by-byte loop is faster than a bulk copy. */
const SHORT_BYTES_MAX = 24;
/**
 * Beyond this size, the output grows straight to its limit, because repeated copying would block the event loop. The OS
 * commits only the pages that are written.
 */
const COPIED_BYTES_MAX = 2 * 1024 * 1024;

/**
 * The output of a decoder of the LZ77 family (snappy and lz4), which consists of literals and of matches (copies of
 * earlier output).
 */
export class LzOutput {
  #bytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);
  readonly #bytesMax: number;
  length = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** A view of a part of the output. It stays valid when the output grows. */
  view(start: number, end: number): Uint8Array {
    return this.#bytes.subarray(start, end);
  }

  /** Ensures capacity for `count` more bytes. Throws `BATCH_TOO_LARGE` beyond the limit. */
  reserve(count: number): void {
    const needed = this.length + count;
    if (needed <= this.#bytes.length) return;
    if (needed > this.#bytesMax) throw tooLarge(this.#bytesMax);
    const doubled = this.length > COPIED_BYTES_MAX ? Infinity : 2 * this.#bytes.length;
    const larger = new Uint8Array(Math.min(Math.max(needed, doubled), this.#bytesMax));
    larger.set(this.#bytes.subarray(0, this.length));
    this.#bytes = larger;
  }

  /** Appends literals from the input. The caller must check the bounds. */
  append(input: Uint8Array, start: number, count: number): void {
    this.reserve(count);
    const bytes = this.#bytes;
    let to = this.length;
    this.length += count;
    if (count > SHORT_BYTES_MAX) {
      bytes.set(input.subarray(start, start + count), to);
      return;
    }
    for (let from = start; to < this.length; from++) bytes[to++] = input[from] as number;
  }

  /**
   * Appends a match: `count` bytes, starting `distance` bytes before the end. The match may overlap its own output.
   * Returns false if the distance is invalid.
   */
  repeat(distance: number, count: number): boolean {
    if (!(distance > 0 && distance <= this.length)) return false;
    this.reserve(count);
    const bytes = this.#bytes;
    let to = this.length;
    this.length += count;
    const start = to - distance;
    if (count <= SHORT_BYTES_MAX) {
      for (let from = start; to < this.length; from++) bytes[to++] = bytes[from] as number;
      return true;
    }
    // Each copy doubles the repeated part, so that a long run of one byte needs few copies.
    while (to < this.length) {
      const part = Math.min(to - start, this.length - to);
      bytes.copyWithin(to, start, start + part);
      to += part;
    }
    return true;
  }
}

/** A decoder yields after producing this many bytes of output, which takes at most about 1 ms. */
const STEP_BYTES = 64 * 1024;

/**
 * A generator that decompresses a batch's records, and yields after every `STEP_BYTES` of output. Throws
 * `CORRUPT_BATCH` for invalid input, or `BATCH_TOO_LARGE` if the output exceeds its size limit.
 */
export type LzDecoder = (block: Uint8Array, output: LzOutput) => Generator<void, void, undefined>;

/** A decoder also pauses after this many blocks, because empty blocks would never reach `STEP_BYTES`. */
export const BLOCKS_PER_STEP = 1_024;

/** A decoder's compressed input. `at` is the position of the next byte to read. */
export interface LzInput {
  readonly bytes: Uint8Array;
  at: number;
  readonly end: number;
}

/**
 * Decodes all of `input` by calling `read` repeatedly, and yields between the calls. `read` must decode until the
 * output is at least `untilLength` bytes long, or the input ends.
 */
export function* inSteps(
  input: LzInput,
  output: LzOutput,
  read: (input: LzInput, output: LzOutput, untilLength: number) => void,
): Generator<void, void, undefined> {
  for (;;) {
    // Pause at multiples of `STEP_BYTES` of the total output. If each block were counted separately, the decoder would
    // not pause here for input made of many small blocks.
    const untilLength = (Math.floor(output.length / STEP_BYTES) + 1) * STEP_BYTES;
    read(input, output, untilLength);
    if (output.length >= untilLength) yield;
    if (input.at >= input.end) return;
  }
}
