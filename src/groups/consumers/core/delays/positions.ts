import { getU32, putU32 } from "#base";

/** The sort key of a delayed record. Records are delivered in order of due time, with ties broken by offset. */
export interface Due {
  readonly atMs: number;
  readonly offset: number;
}

/**
 * Describes one delayed record in the in-memory index that orders such records by due time. The record's contents stay
 * in the log, at `offset`.
 */
export interface Position extends Due {
  /** The record's storage key, which is a hash truncated to `KEY_BYTES` bytes. */
  readonly key: Uint8Array;
  /** 0 for a tombstone. */
  readonly sizeBytes: number;
}

export const KEY_BYTES = 16;

export function isBefore(a: Due, b: Due): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.offset < b.offset);
}

/**
 * The layout of a row, which stores one `Position`. A row starts with two doubles: the due time and the offset. `KEY`,
 * `SIZE` and `BUCKET` locate the other fields, in 32-bit words from the start of the row.
 */
const KEY = 4;
const SIZE = 8;
const BUCKET = 9;
const WORDS = 10;
const DOUBLES = WORDS / 2;
const ROWS_MIN = 8;

/**
 * A min-heap of `Position`s ordered by due time, plus a linear-probing hash table for lookups by key. Both are stored
 * in typed arrays, which need 48 bytes per position and add no garbage collection work.
 *
 * A *row* is an index into the heap, and row 0 is due first. Any change to the heap invalidates earlier row numbers.
 */
export class Positions {
  size = 0;
  #words = new Uint32Array(ROWS_MIN * WORDS);
  #doubles = new Float64Array(this.#words.buffer);
  /** Each bucket holds a row number plus one, or 0 if it is empty. */
  #buckets = new Uint32Array(2 * ROWS_MIN);
  /** Seeds the hash function, so that clients cannot choose ids that collide in one bucket. */
  readonly #multiplier: number;

  constructor(seed: number) {
    this.#multiplier = Math.imul(seed | 1, 0x9e3779b1);
  }

  dueAt(row: number): Due {
    const at = row * DOUBLES;
    return { atMs: this.#doubles[at] as number, offset: this.#doubles[at + 1] as number };
  }

  at(row: number, key: Uint8Array = new Uint8Array(KEY_BYTES)): Position {
    for (let word = 0; word < 4; word++) putU32(key, 4 * word, this.#word(row, KEY + word));
    const { atMs, offset } = this.dueAt(row);
    return { atMs, offset, key, sizeBytes: this.#word(row, SIZE) };
  }

  /** The row with the key, or -1. */
  find(key: Uint8Array): number {
    for (let bucket = this.#home(getU32(key, 0)); ; bucket = this.#after(bucket)) {
      const row = (this.#buckets[bucket] as number) - 1;
      if (row < 0) return row;
      let word = 0;
      while (word < 4 && this.#word(row, KEY + word) === getU32(key, 4 * word)) word++;
      if (word === 4) return row;
    }
  }

  /** The key must not be in the table yet. */
  add({ atMs, offset, key, sizeBytes }: Position): void {
    if (2 * this.size === this.#buckets.length) this.#resize(2 * this.size);
    const row = this.size++;
    this.#doubles[row * DOUBLES] = atMs;
    this.#doubles[row * DOUBLES + 1] = offset;
    for (let word = 0; word < 4; word++) {
      this.#words[row * WORDS + KEY + word] = getU32(key, 4 * word);
    }
    this.#words[row * WORDS + SIZE] = sizeBytes;
    this.#enter(row);
    this.#raise(row);
  }

  remove(row: number): void {
    this.#moveBehind(row);
    const hole = this.#word(this.size, BUCKET);
    this.#buckets[hole] = 0;
    // With linear probing, a lookup stops at the first empty bucket. Reinsert the rows in the occupied buckets that
    // follow the one just emptied, because lookups could otherwise miss them.
    for (let at = this.#after(hole); this.#buckets[at] !== 0; at = this.#after(at)) {
      const other = (this.#buckets[at] as number) - 1;
      this.#buckets[at] = 0;
      this.#enter(other);
    }
    const rows = this.#buckets.length / 2;
    if (rows > ROWS_MIN && this.size < rows / 3) this.#resize(rows / 2);
  }

  /** Returns positions in order of due time, until `isWanted` returns false. */
  earliest(isWanted: (position: Position, count: number) => boolean): Position[] {
    const found: Position[] = [];
    const { size } = this;
    while (this.size > 0) {
      const first = this.at(0);
      if (!isWanted(first, found.length)) break;
      found.push(first);
      this.#moveBehind(0);
    }
    while (this.size < size) this.#raise(this.size++);
    return found;
  }

  /** Returns the `count` earliest positions at or after `start`, in order. This takes one scan of the whole heap. */
  from(start: Due, count: number): Position[] {
    let rows: number[] = [];
    let latest: number | undefined;
    const kept = (): number[] =>
      rows.sort((a, b) => (this.#precedes(a, b) ? -1 : 1)).slice(0, count);
    for (let row = 0; row < this.size; row++) {
      if (latest !== undefined && this.#precedes(latest, row)) continue;
      if (isBefore(this.dueAt(row), start) || rows.push(row) < 2 * count) continue;
      rows = kept();
      latest = rows.at(-1);
    }
    return kept().map((row) => this.at(row));
  }

  /** Keeps only the rows for which `stays` returns true. `stays` may call `at` and `dueAt` for its row. */
  retain(stays: (row: number) => boolean): void {
    // Removing a row reorders the heap, which can move its untested parent to the same index. The inner loop therefore
    // tests that index again.
    for (let row = this.size - 1; row >= 0; row--) {
      while (row < this.size && !stays(row)) this.remove(row);
    }
  }

  /** Takes a row out of the heap. It stays in the arrays, directly after the heap's last row. */
  #moveBehind(row: number): void {
    this.#swap(row, --this.size);
    if (row === this.size) return;
    this.#raise(row);
    for (let at = row, child = 2 * at + 1; child < this.size; at = child, child = 2 * at + 1) {
      if (child + 1 < this.size && this.#precedes(child + 1, child)) child++;
      if (!this.#precedes(child, at)) return;
      this.#swap(child, at);
    }
  }

  #raise(row: number): void {
    for (let at = row; at > 0 && this.#precedes(at, (at - 1) >> 1); at = (at - 1) >> 1) {
      this.#swap(at, (at - 1) >> 1);
    }
  }

  #precedes(a: number, b: number): boolean {
    const all = this.#doubles;
    const laterMs = (all[a * DOUBLES] as number) - (all[b * DOUBLES] as number);
    return (laterMs || (all[a * DOUBLES + 1] as number) - (all[b * DOUBLES + 1] as number)) < 0;
  }

  #swap(a: number, b: number): void {
    for (let word = 0; word < WORDS; word++) {
      const wordOfA = this.#word(a, word);
      this.#words[a * WORDS + word] = this.#word(b, word);
      this.#words[b * WORDS + word] = wordOfA;
    }
    this.#buckets[this.#word(a, BUCKET)] = a + 1;
    this.#buckets[this.#word(b, BUCKET)] = b + 1;
  }

  #resize(rows: number): void {
    const used = this.#words.subarray(0, this.size * WORDS);
    this.#words = new Uint32Array(rows * WORDS);
    this.#words.set(used);
    this.#doubles = new Float64Array(this.#words.buffer);
    this.#buckets = new Uint32Array(2 * rows);
    for (let row = 0; row < this.size; row++) this.#enter(row);
  }

  #enter(row: number): void {
    let bucket = this.#home(this.#word(row, KEY));
    while (this.#buckets[bucket] !== 0) bucket = this.#after(bucket);
    this.#buckets[bucket] = row + 1;
    this.#words[row * WORDS + BUCKET] = bucket;
  }

  #home(firstWord: number): number {
    return Math.imul(firstWord, this.#multiplier) >>> Math.clz32(this.#buckets.length - 1);
  }

  #after(bucket: number): number {
    return (bucket + 1) & (this.#buckets.length - 1);
  }

  #word(row: number, word: number): number {
    return this.#words[row * WORDS + word] as number;
  }
}
