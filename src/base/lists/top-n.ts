/** Selects the top N items by a comparator, without keeping and sorting all items. */
export class Firsts<Item> {
  readonly #countMax: number;
  readonly #compare: (a: Item, b: Item) => number;
  #items: Item[] = [];
  /** Items after this one cannot be among the first. */
  #last: Item | undefined;

  constructor(countMax: number, compare: (a: Item, b: Item) => number) {
    this.#countMax = countMax;
    this.#compare = compare;
  }

  add(item: Item): void {
    if (this.#last !== undefined && this.#compare(item, this.#last) >= 0) return;
    if (this.#items.push(item) >= 2 * this.#countMax) this.#trim();
  }

  /** The first items, in their order. */
  take(): readonly Item[] {
    this.#trim();
    return this.#items;
  }

  #trim(): void {
    this.#items = this.#items.sort(this.#compare).slice(0, this.#countMax);
    if (this.#items.length === this.#countMax) this.#last = this.#items.at(-1);
  }
}
