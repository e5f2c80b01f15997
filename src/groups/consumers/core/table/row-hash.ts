import { type Field, NO_ROW, type Rows } from "./rows.ts";

const BUCKETS_MIN = 64;

/** A hash index of rows. The rows of one bucket are linked through a field of theirs. */
export class RowHash {
  readonly #rows: Rows;
  readonly #chain: Field;
  readonly #hashOf: (row: number) => number;
  readonly #multiplier: number;
  #buckets = new Int32Array(BUCKETS_MIN).fill(NO_ROW);
  #size = 0;

  /** `hashOf` must not change while the row is in the index. `seed` keeps clients from choosing colliding ids. */
  constructor(rows: Rows, chain: Field, hashOf: (row: number) => number, seed: number) {
    this.#rows = rows;
    this.#chain = chain;
    this.#hashOf = hashOf;
    this.#multiplier = Math.imul(seed | 1, 0x9e3779b1);
  }

  find(hash: number, isWanted: (row: number) => boolean): number {
    let row = this.#buckets[this.#bucketOf(hash)] as number;
    while (row !== NO_ROW && !isWanted(row)) row = this.#rows.get(row, this.#chain);
    return row;
  }

  add(row: number): void {
    this.reserve(++this.#size);
    this.#link(row);
  }

  delete(row: number): void {
    const rows = this.#rows;
    const chain = this.#chain;
    const hash = this.#hashOf(row);
    const before = this.find(hash, (each) => rows.get(each, chain) === row);
    if (before === NO_ROW) this.#buckets[this.#bucketOf(hash)] = rows.get(row, chain);
    else rows.set(before, chain, rows.get(row, chain));
    this.#size -= 1;
  }

  /** Makes room for this many rows in all. */
  reserve(size: number): void {
    const old = this.#buckets;
    if (size <= old.length) return;
    this.#buckets = new Int32Array(2 ** Math.ceil(Math.log2(size))).fill(NO_ROW);
    for (let row of old) {
      while (row !== NO_ROW) {
        const next = this.#rows.get(row, this.#chain);
        this.#link(row);
        row = next;
      }
    }
  }

  #link(row: number): void {
    const bucket = this.#bucketOf(this.#hashOf(row));
    this.#rows.set(row, this.#chain, this.#buckets[bucket] as number);
    this.#buckets[bucket] = row;
  }

  #bucketOf(hash: number): number {
    return Math.imul(hash, this.#multiplier) >>> Math.clz32(this.#buckets.length - 1);
  }
}
