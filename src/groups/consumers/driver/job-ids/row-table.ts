import { getU32 } from "#base";
import { KEY_BYTES } from "#groups/consumers/core";
import { ROW_BYTES } from "./job-row.ts";

export const NONE = -1;

/** The layout of a slot, in 32-bit words. It begins with the key. */
const VALUE = KEY_BYTES / 4;
const CHAIN = VALUE + ROW_BYTES / 4;
const PREVIOUS = CHAIN + 1;
const NEXT = CHAIN + 2;
const LIST = CHAIN + 3;
const SINCE = CHAIN + 4;
const WORDS = CHAIN + 5;
/** `SINCE` has room only for seconds, so the milliseconds are stored in `LIST`, above this many bits. */
const LIST_BITS = 8;

/** Pages are small, because each of thousands of topics may have one. */
const PAGE_BITS = 6;
const PAGE_SLOTS = 1 << PAGE_BITS;

interface List {
  first: number;
  last: number;
  size: number;
}

/**
 * A hash table of rows, in which each row also belongs to one of several FIFO lists. A row takes 108 bytes and up to two
 * buckets, outside the JavaScript heap. The table grows by pages, so it never needs its memory twice.
 *
 * Rows occupy the *slots* below `size`. Removing a row moves the last one into its slot.
 */
export class RowTable {
  size = 0;
  /** A slot that its owner uses as a cursor. When that row leaves its list, this moves on to the next row. */
  hand: number = NONE;
  readonly #words: Int32Array[] = [];
  readonly #bytes: Buffer[] = [];
  readonly #lists: readonly List[];
  #buckets = new Int32Array(PAGE_SLOTS).fill(NONE);
  /** Seeds the hash function, so that clients cannot choose ids that collide in one bucket. */
  readonly #multiplier: number;

  constructor(listCount: number, seed: number) {
    this.#lists = Array.from({ length: listCount }, () => ({ first: NONE, last: NONE, size: 0 }));
    this.#multiplier = Math.imul(seed | 1, 0x9e3779b1);
  }

  /** The slot of the key that begins at `start`, or `NONE`. */
  find(key: Uint8Array, start = 0): number {
    let slot = this.#buckets[this.#home(getU32(key, start))] as number;
    for (; slot !== NONE; slot = this.#get(slot, CHAIN)) {
      let word = 0;
      while (word < VALUE && this.#get(slot, word) === (getU32(key, start + 4 * word) | 0)) word++;
      if (word === VALUE) break;
    }
    return slot;
  }

  /** Finds or adds the key, and makes it the last of `list`. Returns its slot. */
  put(key: Uint8Array, start: number, list: number): number {
    let slot = this.find(key, start);
    if (slot === NONE) {
      if (this.size === this.#buckets.length) this.#rehash(2 * this.size);
      slot = this.size++;
      if (slot >> PAGE_BITS === this.#words.length) {
        const page = new Int32Array(PAGE_SLOTS * WORDS);
        this.#words.push(page);
        this.#bytes.push(Buffer.from(page.buffer));
      }
      for (let word = 0; word < VALUE; word++) this.#set(slot, word, getU32(key, start + 4 * word));
      this.#chain(slot);
    } else {
      this.#unlink(slot);
    }
    this.#link(slot, list);
    return slot;
  }

  write(slot: number, row: Uint8Array, start = 0): void {
    const page = this.#bytes[slot >> PAGE_BITS] as Buffer;
    const to = 4 * (startOf(slot) + VALUE);
    // A loop, because `set` would need a new view for each of a million rows.
    for (let at = 0; at < ROW_BYTES; at++) page[to + at] = row[start + at] as number;
  }

  read<T>(slot: number, decode: (bytes: Buffer, at: number) => T): T {
    return decode(this.#bytes[slot >> PAGE_BITS] as Buffer, 4 * (startOf(slot) + VALUE));
  }

  keyAt(slot: number): Buffer {
    const key = Buffer.allocUnsafe(KEY_BYTES);
    for (let word = 0; word < VALUE; word++) key.writeInt32LE(this.#get(slot, word), 4 * word);
    return key;
  }

  remove(slot: number): void {
    this.#unlink(slot);
    this.#unchain(slot);
    const last = --this.size;
    if (slot !== last) {
      if (this.hand === last) this.hand = slot;
      this.#unchain(last);
      for (let word = 0; word < WORDS; word++) this.#set(slot, word, this.#get(last, word));
      this.#chain(slot);
      const list = this.#lists[this.listOf(slot)] as List;
      this.#join(list, this.#get(slot, PREVIOUS), slot);
      this.#join(list, slot, this.#get(slot, NEXT));
    }
    if (this.#words.length > (last >> PAGE_BITS) + 2) {
      this.#words.pop();
      this.#bytes.pop();
    }
    const { length } = this.#buckets;
    if (length > PAGE_SLOTS && last < length / 4) this.#rehash(length / 2);
  }

  /** Makes the row the last of `list`, and notes the time for `sinceMs`. */
  move(slot: number, list: number, nowMs: number): void {
    this.#unlink(slot);
    this.#link(slot, list);
    this.#set(slot, SINCE, Math.floor(nowMs / 1000));
    this.#set(slot, LIST, list | ((nowMs % 1000) << LIST_BITS));
  }

  sinceMs(slot: number): number {
    return 1000 * (this.#get(slot, SINCE) >>> 0) + (this.#get(slot, LIST) >> LIST_BITS);
  }

  listOf(slot: number): number {
    return this.#get(slot, LIST) & ((1 << LIST_BITS) - 1);
  }

  sizeOf(list: number): number {
    return (this.#lists[list] as List).size;
  }

  firstOf(list: number): number {
    return (this.#lists[list] as List).first;
  }

  after(slot: number): number {
    return this.#get(slot, NEXT);
  }

  /** The first `count` slots of a list. */
  slotsOf(list: number, count: number): number[] {
    const slots: number[] = [];
    let slot = this.firstOf(list);
    for (; slot !== NONE && slots.length < count; slot = this.after(slot)) slots.push(slot);
    return slots;
  }

  #link(slot: number, number: number): void {
    const list = this.#lists[number] as List;
    this.#set(slot, LIST, number);
    this.#join(list, list.last, slot);
    this.#join(list, slot, NONE);
    list.size += 1;
  }

  #unlink(slot: number): void {
    if (this.hand === slot) this.hand = this.after(slot);
    const list = this.#lists[this.listOf(slot)] as List;
    this.#join(list, this.#get(slot, PREVIOUS), this.#get(slot, NEXT));
    list.size -= 1;
  }

  #join(list: List, previous: number, next: number): void {
    if (previous === NONE) list.first = next;
    else this.#set(previous, NEXT, next);
    if (next === NONE) list.last = previous;
    else this.#set(next, PREVIOUS, previous);
  }

  #chain(slot: number): void {
    const home = this.#home(this.#get(slot, 0));
    this.#set(slot, CHAIN, this.#buckets[home] as number);
    this.#buckets[home] = slot;
  }

  #unchain(slot: number): void {
    const home = this.#home(this.#get(slot, 0));
    let before = this.#buckets[home] as number;
    if (before === slot) {
      this.#buckets[home] = this.#get(slot, CHAIN);
      return;
    }
    while (this.#get(before, CHAIN) !== slot) before = this.#get(before, CHAIN);
    this.#set(before, CHAIN, this.#get(slot, CHAIN));
  }

  #rehash(length: number): void {
    this.#buckets = new Int32Array(length).fill(NONE);
    for (let slot = 0; slot < this.size; slot++) this.#chain(slot);
  }

  #home(firstWord: number): number {
    return Math.imul(firstWord, this.#multiplier) >>> Math.clz32(this.#buckets.length - 1);
  }

  #get(slot: number, word: number): number {
    return (this.#words[slot >> PAGE_BITS] as Int32Array)[startOf(slot) + word] as number;
  }

  #set(slot: number, word: number, value: number): void {
    (this.#words[slot >> PAGE_BITS] as Int32Array)[startOf(slot) + word] = value;
  }
}

function startOf(slot: number): number {
  return (slot & (PAGE_SLOTS - 1)) * WORDS;
}
