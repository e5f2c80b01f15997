/**
 * Speeds up CRCs by *folding*: reducing a long input to a few hundred bytes that have the same CRC. The WebAssembly
 * module `fold.wat` does the work, and explains the method.
 */
import { FOLD_CODE } from "./fold-code.ts";

/** Below this input size, folding is no faster than the plain table-driven CRC. */
export const FOLD_BYTES_MIN = 512;
/** The input is copied in chunks of this size, which fit into the CPU cache. */
export const FOLD_BYTES_MAX: number = 256 * 1024;

/**
 * The divisor polynomials for CRC-32C and CRC-32, in the order in which WebAssembly memory stores them. Each is written
 * as a list of exponents, and is a multiple of its CRC's polynomial, so reducing the input by it preserves the CRC.
 *
 * The two highest exponents must differ by at least 16, the size of a SIMD vector. The highest must fit into a byte.
 */
const DIVISORS = [
  [209, 144, 54, 39, 14, 0],
  [203, 186, 123, 85, 79, 0],
] as const;
const DIVISOR_BYTES = 5;
/** The address of each CRC's divisor in WebAssembly memory. Pass one of them to `fold` to select the CRC. */
export const FOR_CRC32C = 0;
export const FOR_CRC32: number = DIVISOR_BYTES;
/**
 * The highest exponent in `DIVISORS`. The length of a division's remainder is about `DEGREE` times the step size (see
 * `LONG_STEP_BYTES`).
 */
const DEGREE = 209;
/**
 * The polynomial division treats its input as blocks of equal size, one block per power of x (see `fold.wat`). The
 * block size is called the *step*. A step of 16 bytes, one SIMD vector, is fastest because all loads are aligned.
 */
const LONG_STEP_BYTES = 16;
/** Inputs of at least this size are first divided with vector-sized steps. */
const LONG_BYTES_MIN = 3 * DEGREE * LONG_STEP_BYTES;

/**
 * Two regions of WebAssembly memory, each preceded by almost 4 KiB of zeros. A division reads from one region and
 * writes its remainder to the other.
 */
const SMALL_AREA = 4_096;
const LARGE_AREA = 12_288;

interface FoldExports {
  readonly memory: { readonly buffer: ArrayBuffer };
  readonly divide: (
    divisor: number,
    message: number,
    length: number,
    remainder: number,
    step: number,
  ) => number;
}

/** TypeScript declares WebAssembly only in its browser libraries, so the needed parts are declared here. */
declare const WebAssembly: {
  readonly Module: new (code: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: FoldExports };
};

export class Folder {
  /**
   * This thread's instance, created on first use. Null before that, and undefined if the WebAssembly module cannot run.
   */
  static #shared: Folder | undefined | null = null;
  readonly #divide: FoldExports["divide"];
  readonly #bytes: Uint8Array;
  /** The memory of the module. */
  readonly view: DataView;
  /** The start and end positions of the last `fold` result in `view`. */
  start = 0;
  end = 0;

  private constructor({ memory, divide }: FoldExports) {
    this.#divide = divide;
    this.#bytes = new Uint8Array(memory.buffer);
    this.view = new DataView(memory.buffer);
    const distances = DIVISORS.flatMap(([degree, ...lower]) => lower.map((each) => degree - each));
    this.#bytes.set(distances);
  }

  /** This thread's instance; undefined if the module cannot run (see `create`). */
  static get shared(): Folder | undefined {
    if (Folder.#shared === null) Folder.#shared = Folder.create();
    return Folder.#shared;
  }

  /** The result of the last `fold`. */
  get result(): Uint8Array {
    return this.#bytes.subarray(this.start, this.end);
  }

  /**
   * Instantiates the WebAssembly module. Returns undefined if that fails, which can be caused by `--jitless`, a content
   * security policy, a virtual memory limit, or a CPU without SIMD instructions.
   */
  static create(): Folder | undefined {
    try {
      const code = Uint8Array.from(atob(FOLD_CODE), (char) => char.charCodeAt(0));
      return new Folder(new WebAssembly.Instance(new WebAssembly.Module(code)).exports);
    } catch {
      return undefined;
    }
  }

  /**
   * Reduces `chunk` to a shorter byte sequence whose CRC, starting from a zero register, equals the CRC of `chunk`
   * starting from `crc`. The input must be `FOLD_BYTES_MIN` to `FOLD_BYTES_MAX` bytes long.
   */
  fold(divisor: number, crc: number, chunk: Uint8Array): void {
    const { view } = this;
    this.#bytes.set(chunk, LARGE_AREA);
    // Starting from `crc` is equivalent to starting from 0 with `crc` XORed into the first four input bytes.
    view.setInt32(LARGE_AREA, view.getInt32(LARGE_AREA, true) ^ crc, true);
    if (chunk.length < LONG_BYTES_MIN) {
      this.start = SMALL_AREA;
      this.end = SMALL_AREA + this.#divide(divisor, LARGE_AREA, chunk.length, SMALL_AREA, 1);
      return;
    }
    const length = this.#divide(divisor, LARGE_AREA, chunk.length, SMALL_AREA, LONG_STEP_BYTES);
    this.start = LARGE_AREA;
    this.end = LARGE_AREA + this.#divide(divisor, SMALL_AREA, length, LARGE_AREA, 1);
  }
}
