import { type Field, HEAP_INDEX, NO_ROW, OFFSET, type Rows, TIME_MS } from "./rows.ts";

/** A binary heap of rows, by `order` and then by `TIME_MS`. A row is in at most one heap, and keeps its time while it is. */
export class RowHeap {
  readonly #rows: Rows;
  readonly #order: Field | undefined;
  readonly #items: number[] = [];

  constructor(rows: Rows, order?: Field) {
    this.#order = order;
    this.#rows = rows;
  }

  get size(): number {
    return this.#items.length;
  }

  get first(): number {
    return this.#items[0] ?? NO_ROW;
  }

  get firstAtMs(): number {
    return this.#items.length === 0 ? Infinity : this.#rows.get(this.first, TIME_MS);
  }

  has(row: number): boolean {
    return this.#items[this.#rows.get(row, HEAP_INDEX)] === row;
  }

  push(row: number): void {
    this.#place(row, this.#items.length);
  }

  /** Returns false if the row is not in this heap. */
  delete(row: number): boolean {
    if (!this.has(row)) return false;
    const last = this.#items.pop() as number;
    if (last !== row) this.#place(last, this.#rows.get(row, HEAP_INDEX));
    return true;
  }

  /** Moves the hole at `index` up or down to where the row belongs. */
  #place(row: number, index: number): void {
    const items = this.#items;
    let at = index;
    while (at > 0 && this.#precedes(row, items[(at - 1) >> 1] as number)) {
      this.#put(items[(at - 1) >> 1] as number, at);
      at = (at - 1) >> 1;
    }
    for (let child = 2 * at + 1; at >= index && child < items.length; child = 2 * at + 1) {
      const right = items[child + 1];
      if (right !== undefined && this.#precedes(right, items[child] as number)) child += 1;
      if (!this.#precedes(items[child] as number, row)) break;
      this.#put(items[child] as number, at);
      at = child;
    }
    this.#put(row, at);
  }

  #put(row: number, at: number): void {
    this.#items[at] = row;
    this.#rows.set(row, HEAP_INDEX, at);
  }

  #precedes(row: number, other: number): boolean {
    const rows = this.#rows;
    const order = this.#order;
    const later = order === undefined ? 0 : rows.get(row, order) - rows.get(other, order);
    const laterMs = rows.get(row, TIME_MS) - rows.get(other, TIME_MS);
    return (later || laterMs || rows.get(row, OFFSET) - rows.get(other, OFFSET)) < 0;
  }
}
