/** Runs `fold.wat`, which explains the method. */
import { FOLD_CODE } from "./fold-code.ts";

/** Below this size, the table alone is as fast. */
export const FOLD_BYTES_MIN = 512;
/** The input is copied in chunks of this size, which fit into the CPU cache. */
export const FOLD_BYTES_MAX: number = 256 * 1024;

/**
 * The exponents of a multiple of each CRC's polynomial, in the order in which the memory has them. The first two must
 * differ by at least 16, the size of a vector, and the first must fit into a byte.
 */
const DIVISORS = [
  [209, 144, 54, 39, 14, 0],
  [203, 186, 123, 85, 79, 0],
] as const;
const DIVISOR_BYTES = 5;
/** The addresses of the divisors. */
export const FOR_CRC32C = 0;
export const FOR_CRC32: number = DIVISOR_BYTES;
/** The highest degree of a divisor, and so the size of a remainder in steps. */
const DEGREE = 209;
/** With steps of a whole vector, loads are aligned and the division is fastest. */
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
  /** Null until the first long input. */
  static #shared: Folder | undefined | null = null;
  readonly #divide: FoldExports["divide"];
  readonly #bytes: Uint8Array;
  /** The memory of the module. */
  readonly view: DataView;
  /** Where the result of the last `fold` is in that memory. */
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
   * Undefined if the module cannot run: under `--jitless`, a content security policy or a limit of
   * the address space, or on a processor without vector instructions.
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
    // The value of the register has the same effect as an XOR into the next four bytes.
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
