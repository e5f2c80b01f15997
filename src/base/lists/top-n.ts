/** Selects the top N items by a comparator, without keeping and sorting all items. */
export class Firsts<Item> {
  readonly #countMax: number;
  readonly #compare: (a: Item, b: Item) => number;
  #items: Item[] = [];
  /** The Nth item as of the last `#trim`. An item that sorts after it cannot be in the top N, and is discarded. */
  #last: Item | undefined;

  constructor(countMax: number, compare: (a: Item, b: Item) => number) {
    this.#countMax = countMax;
    this.#compare = compare;
  }

  add(item: Item): void {
    if (this.#last !== undefined && this.#compare(item, this.#last) >= 0) return;
    if (this.#items.push(item) >= 2 * this.#countMax) this.#trim();
  }

  /** Returns the top N items, sorted by the comparator. */
  take(): readonly Item[] {
    this.#trim();
    return this.#items;
  }

  #trim(): void {
    this.#items = this.#items.sort(this.#compare).slice(0, this.#countMax);
    if (this.#items.length === this.#countMax) this.#last = this.#items.at(-1);
  }
}
