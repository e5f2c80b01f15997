/** A page has 2^16 bits, so that a small round needs little memory, and a large one no copying. */
const PAGE_SHIFT = 16;
const PAGE_WORDS = 2 ** (PAGE_SHIFT - 5);

/** A set of numbers below 2^31. */
export class Bitmap {
  readonly #pages: (Int32Array | undefined)[] = [];
  #count = 0;

  /** The numbers in the set. */
  get count(): number {
    return this.#count;
  }

  /** An upper bound of its memory. */
  get usedBytes(): number {
    return this.#pages.length * PAGE_WORDS * 4;
  }

  add(number: number): void {
    const pages = this.#pages;
    while (pages.length <= number >>> PAGE_SHIFT) pages.push(undefined);
    const page = (pages[number >>> PAGE_SHIFT] ??= new Int32Array(PAGE_WORDS));
    const at = (number >>> 5) & (PAGE_WORDS - 1);
    const word = page[at] as number;
    const bit = 1 << (number & 31);
    if ((word & bit) !== 0) return;
    page[at] = word | bit;
    this.#count += 1;
  }

  has(number: number): boolean {
    return (this.#wordWith(number) & (1 << (number & 31))) !== 0;
  }

  /** Whether it has all numbers from `from` up to but not including `to`. */
  hasAll(from: number, to: number): boolean {
    for (let number = from; number < to;) {
      if (this.#wordWith(number) === -1) number = (number | 31) + 1;
      else if (!this.has(number++)) return false;
    }
    return true;
  }

  #wordWith(number: number): number {
    return this.#pages[number >>> PAGE_SHIFT]?.[(number >>> 5) & (PAGE_WORDS - 1)] ?? 0;
  }
}
