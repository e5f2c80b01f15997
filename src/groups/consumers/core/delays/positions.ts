import { firstIndexWhere, getU32, putU32 } from "#base";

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
 * The layout of a row, which stores one `Position`. A row starts with two doubles: the due time and the offset, which
 * is -1 if the row is free. `KEY`, `SIZE` and `NEXT` locate the other fields, in 32-bit words from the start of the row.
 * `NEXT` links the rows of a bucket, and the free rows. A link is a row number plus one, or 0 at the end.
 */
const KEY = 4;
const SIZE = 8;
const NEXT = 9;
const WORDS = 10;
const DOUBLES = WORDS / 2;
const ROWS_MIN = 8;
const BLOCK_ROWS_MAX = 256;

/**
 * A set of `Position`s with two indexes: a hash table by key, and a sorted list by due time. They need about 56 bytes
 * per position, and no object. A removal can renumber the rows.
 */
export class Positions {
  size = 0;
  #words = new Uint32Array(ROWS_MIN * WORDS);
  #doubles = new Float64Array(this.#words.buffer);
  #buckets = new Uint32Array(ROWS_MIN);
  /** The rows from this one on have never been used. */
  #end = 0;
  #free = 0;
  /** The sorted list, in blocks so that a change moves few items. If there are several, each is a quarter full or more. */
  readonly #blocks: number[][] = [[]];
  /** Seeds the hash function, so that clients cannot choose ids that collide in one bucket. */
  readonly #multiplier: number;

  constructor(seed: number) {
    this.#multiplier = Math.imul(seed | 1, 0x9e3779b1);
  }

  /** The rows that are due first and last, or -1. */
  get first(): number {
    return this.#block(0)[0] ?? -1;
  }

  get last(): number {
    return this.#blocks.at(-1)?.at(-1) ?? -1;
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
    let row = (this.#buckets[this.#bucketOf(getU32(key, 0))] as number) - 1;
    for (; row >= 0; row = this.#word(row, NEXT) - 1) {
      let word = 0;
      while (word < 4 && this.#word(row, KEY + word) === getU32(key, 4 * word)) word++;
      if (word === 4) break;
    }
    return row;
  }

  /** Neither the key nor the offset may be in the set yet. */
  add(position: Position): void {
    const { atMs, offset, key, sizeBytes } = position;
    if (this.size === this.#buckets.length) this.#resize(2 * this.size);
    const row = this.#free > 0 ? this.#free - 1 : this.#end++;
    this.#free = this.#word(row, NEXT);
    this.#doubles[row * DOUBLES] = atMs;
    this.#doubles[row * DOUBLES + 1] = offset;
    for (let word = 0; word < 4; word++) {
      this.#words[row * WORDS + KEY + word] = getU32(key, 4 * word);
    }
    this.#words[row * WORDS + SIZE] = sizeBytes;
    this.#enter(row);
    this.size += 1;
    const at = this.#blockOf(position);
    const block = this.#block(at);
    block.splice(this.#indexIn(block, position), 0, row);
    if (block.length > BLOCK_ROWS_MAX) this.#divide(at, 1);
  }

  remove(row: number): void {
    this.#release(row);
    this.#fit();
  }

  /** Removes the rows whose offset satisfies `isGone`. */
  removeOffsets(isGone: (offset: number) => boolean): void {
    for (let row = 0; row < this.#end; row++) {
      const { offset } = this.dueAt(row);
      if (offset >= 0 && isGone(offset)) this.#release(row);
    }
    this.#fit();
  }

  /** Returns the positions at or after `start` in order, until `isWanted` returns false. */
  from(start: Due, isWanted: (position: Position, count: number) => boolean): Position[] {
    const found: Position[] = [];
    for (let at = this.#blockOf(start); at < this.#blocks.length; at++) {
      const block = this.#block(at);
      for (let index = this.#indexIn(block, start); index < block.length; index++) {
        const position = this.at(block[index] as number);
        if (!isWanted(position, found.length)) return found;
        found.push(position);
      }
    }
    return found;
  }

  #release(row: number): void {
    const due = this.dueAt(row);
    const at = this.#blockOf(due);
    const block = this.#block(at);
    block.splice(this.#indexIn(block, due), 1);
    if (block.length < BLOCK_ROWS_MAX / 4 && this.#blocks.length > 1) {
      this.#divide(Math.max(0, at - 1), 2);
    }
    let links = this.#buckets;
    let link = this.#bucketOf(this.#word(row, KEY));
    for (; links[link] !== row + 1; links = this.#words) {
      link = ((links[link] as number) - 1) * WORDS + NEXT;
    }
    links[link] = this.#word(row, NEXT);
    this.#doubles[row * DOUBLES + 1] = -1;
    this.#words[row * WORDS + NEXT] = this.#free;
    this.#free = row + 1;
    this.size -= 1;
  }

  /** Joins `count` blocks, and splits the result if it is too large. */
  #divide(at: number, count: number): void {
    const rows = this.#block(at).concat(...this.#blocks.slice(at + 1, at + count));
    const half = rows.length >> 1;
    const parts = rows.length > BLOCK_ROWS_MAX ? [rows.slice(0, half), rows.slice(half)] : [rows];
    this.#blocks.splice(at, count, ...parts);
  }

  #blockOf(due: Due): number {
    return firstIndexWhere(
      this.#blocks.length - 1,
      (at) => !this.#precedes(this.#block(at).at(-1) as number, due),
    );
  }

  #indexIn(block: readonly number[], due: Due): number {
    return firstIndexWhere(block.length, (at) => !this.#precedes(block[at] as number, due));
  }

  #precedes(row: number, { atMs, offset }: Due): boolean {
    const ownMs = this.#doubles[row * DOUBLES] as number;
    return ownMs === atMs ? (this.#doubles[row * DOUBLES + 1] as number) < offset : ownMs < atMs;
  }

  #fit(): void {
    let rows = this.#buckets.length;
    while (rows > ROWS_MIN && this.size < rows / 3) rows /= 2;
    if (rows < this.#buckets.length) this.#resize(rows);
  }

  #resize(rows: number): void {
    const old = this.#words;
    this.#words = new Uint32Array(rows * WORDS);
    this.#doubles = new Float64Array(this.#words.buffer);
    this.#buckets = new Uint32Array(rows);
    this.#end = this.#free = 0;
    for (const block of this.#blocks) {
      for (let at = 0; at < block.length; at++) {
        const from = (block[at] as number) * WORDS;
        const row = (block[at] = this.#end++);
        for (let word = 0; word < NEXT; word++) {
          this.#words[row * WORDS + word] = old[from + word] as number;
        }
        this.#enter(row);
      }
    }
  }

  #enter(row: number): void {
    const bucket = this.#bucketOf(this.#word(row, KEY));
    this.#words[row * WORDS + NEXT] = this.#buckets[bucket] as number;
    this.#buckets[bucket] = row + 1;
  }

  #bucketOf(firstWord: number): number {
    return Math.imul(firstWord, this.#multiplier) >>> Math.clz32(this.#buckets.length - 1);
  }

  #block(at: number): number[] {
    return this.#blocks[at] as number[];
  }

  #word(row: number, word: number): number {
    return this.#words[row * WORDS + word] as number;
  }
}
