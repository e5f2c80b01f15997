import { growWords, resizableWords, wordsIn } from "./resizable.ts";
import type { Resizable } from "./resizable.ts";

/** The bitmap grows in pages of 2^16 bits, so that a small round needs little memory. */
const PAGE_SHIFT = 16;
const PAGE_WORDS = 2 ** (PAGE_SHIFT - 5);

/** The content of a `Bitmap`, as plain data. */
export interface BitmapState {
  readonly memory: Resizable;
  /** How many numbers are in the set. */
  count: number;
}

/** Creates a bitmap for the numbers below `end`, which is at most 2^31. */
export function emptyBitmap(end: number): BitmapState {
  return { memory: resizableWords(0, wordsFor(end - 1)), count: 0 };
}

/** A set of non-negative integers. It modifies the `BitmapState` passed to the constructor instead of copying it. */
export class Bitmap {
  readonly #state: BitmapState;
  #words: Int32Array;

  constructor(state: BitmapState) {
    this.#state = state;
    this.#words = wordsIn(state.memory);
  }

  add(number: number): void {
    const at = number >>> 5;
    if (at >= this.#words.length) this.#words = growWords(this.#state.memory, wordsFor(number));
    const word = this.#words[at] as number;
    const bit = 1 << (number & 31);
    if ((word & bit) !== 0) return;
    this.#words[at] = word | bit;
    this.#state.count += 1;
  }

  has(number: number): boolean {
    return (this.#wordWith(number) & (1 << (number & 31))) !== 0;
  }

  /** Whether the set contains all numbers from `from` up to but not including `to`. */
  hasAll(from: number, to: number): boolean {
    for (let number = from; number < to;) {
      if (this.#wordWith(number) === -1) number = (number | 31) + 1;
      else if (!this.has(number++)) return false;
    }
    return true;
  }

  #wordWith(number: number): number {
    return this.#words[number >>> 5] ?? 0;
  }
}

/** The number of words needed to store `number`, rounded up to whole pages. */
function wordsFor(number: number): number {
  return ((number >>> PAGE_SHIFT) + 1) * PAGE_WORDS;
}
