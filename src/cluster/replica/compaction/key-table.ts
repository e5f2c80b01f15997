import { assert, ProglogError } from "#base";
import type { Random } from "#base";
import { growWords, resizableWords, wordsIn } from "./resizable.ts";
import type { Resizable } from "./resizable.ts";

/** Sentinel results of `put`, which otherwise returns a record number. */
export const NO_EARLIER = -1;
export const TABLE_FULL = -2;

/** The exclusive upper bound of the hashes that divide the keys into ranges. */
const HASHES = 2 ** 30;
/** The layout of a key table entry, as positions in 32-bit words: record number, record size, key size, key bytes. */
const ENTRY = { record: 0, recordBytes: 1, keyBytes: 2, key: 3 } as const;
const SLOTS_FIRST = 1_024;
const WORDS_FIRST = 4_096;
/** The load factor at which the slot array grows, and the one at which a table of maximum size is full. */
const LOAD_TO_GROW = 0.5;
const LOAD_MAX = 0.75;
/** A full table shrinks its hash range to this fraction. */
const KEPT_FRACTION = 0.75;
/** The hash range of each later pass is sized to fill this fraction of the table. */
const PLANNED_USE = 0.9;
/** The cost of moving an entry, in equivalent bytes read. Clearing a slot counts as one byte. */
const ENTRY_WORK_BYTES = 32;
const ENTRIES_PER_STEP = 1_024;
const SLOTS_PER_STEP = 64 * 1_024;

/** The content of a `KeyTable`, as plain data. */
export interface KeyTableState {
  readonly slotsMax: number;
  readonly wordsMax: number;
  readonly seeds: readonly number[];
  readonly slotMemory: Resizable;
  readonly wordMemory: Resizable;
  usedWords: number;
  count: number;
  hashesFrom: number;
  hashesTo: number;
  /** The size of each key's latest record, summed over all keys in the table. */
  recordBytes: number;
}

export function emptyKeyTable(bytesMax: number, random: Random): KeyTableState {
  assert(bytesMax >= 64 && bytesMax <= 2 ** 30, "the table of keys has a usable size");
  const slotsMax = 2 ** Math.floor(Math.log2(bytesMax / 16));
  const wordsMax = Math.floor(bytesMax / 4) - slotsMax;
  return {
    slotsMax,
    wordsMax,
    seeds: [random.u32(), random.u32()],
    slotMemory: resizableWords(SLOTS_FIRST, slotsMax),
    wordMemory: resizableWords(WORDS_FIRST, wordsMax),
    usedWords: 0,
    count: 0,
    hashesFrom: 0,
    hashesTo: HASHES,
    recordBytes: 0,
  };
}

/**
 * A hash table of bounded size that maps each key to its latest record. It stores whole keys, so a hash collision
 * cannot cause a record to be deleted. The hashes are seeded, so a client cannot craft collisions.
 *
 * The table stores only keys whose hash is in its _hash range_, which initially covers all hashes. When the table is
 * full, it narrows the range and evicts the keys outside it. A later pass over the records handles those keys.
 *
 * It mutates the `KeyTableState` that is passed to the constructor.
 */
export class KeyTable {
  readonly #state: KeyTableState;
  /**
   * Selects the low bits of a slot, which store the entry's position in `#words` plus 1, so that 0 means an empty slot.
   * The high bits store a part of the key's hash.
   */
  readonly #positionMask: number;
  readonly #seeds: Int32Array;
  #slots: Int32Array;
  #words: Int32Array;
  /** The same memory as `#words`. */
  #bytes: Uint8Array;
  #countMax = 0;
  /** The hash that selects a key's slot. `#hash` sets it as a side effect. */
  #slotHash = 0;

  constructor(state: KeyTableState) {
    assert(state.slotMemory.byteLength > 0, "the table is neither freed nor in another thread");
    this.#state = state;
    this.#positionMask = -1 >>> Math.clz32(state.wordsMax);
    this.#seeds = Int32Array.from(state.seeds);
    this.#slots = wordsIn(state.slotMemory);
    this.#words = wordsIn(state.wordMemory);
    this.#bytes = new Uint8Array(this.#words.buffer, 0, this.#words.byteLength);
    this.#limitCount();
  }

  /**
   * The memory that the table uses. The unused part of `#words` is not counted, because the OS allocates its pages only
   * when they are first written.
   */
  get usedBytes(): number {
    return this.#slots.byteLength + 4 * this.#state.usedWords;
  }

  /**
   * Estimates the total size of the latest records of all keys in this pass and in later passes. It scales up
   * `recordBytes`, which covers only the current hash range. The result is exact in the last pass.
   */
  get remainingRecordBytes(): number {
    const state = this.#state;
    return state.recordBytes * ((HASHES - state.hashesFrom) / (state.hashesTo - state.hashesFrom));
  }

  /** Whether the current hash range extends to the highest hash, so that no further pass over the records is needed. */
  get isLastHashRange(): boolean {
    return this.#state.hashesTo === HASHES;
  }

  /**
   * Stores `record` as the latest record number for the key in `source[start, end)`, and returns the key's previous
   * record number. Returns `NO_EARLIER` if the key is new or is outside the table's hash range. If the result is
   * `TABLE_FULL`, call `ensureCapacity` and try again.
   */
  put(source: Uint8Array, start: number, end: number, record: number, recordBytes: number): number {
    const state = this.#state;
    const rangeHash = this.#hash(source, start, end);
    if (rangeHash < state.hashesFrom || rangeHash >= state.hashesTo) return NO_EARLIER;
    const slots = this.#slots;
    const words = this.#words;
    const positionMask = this.#positionMask;
    const tag = this.#slotHash & ~positionMask;
    const slotMask = slots.length - 1;
    const keyBytes = end - start;
    let at = this.#slotHash & slotMask;
    for (let slot = slots[at] as number; slot !== 0; slot = slots[at] as number) {
      at = (at + 1) & slotMask;
      if ((slot & ~positionMask) !== tag) continue;
      const entry = (slot & positionMask) - 1;
      if (words[entry + ENTRY.keyBytes] !== keyBytes || !this.#has(entry, source, start)) continue;
      const earlier = words[entry + ENTRY.record] as number;
      state.recordBytes += recordBytes - (words[entry + ENTRY.recordBytes] as number);
      words[entry + ENTRY.record] = record;
      words[entry + ENTRY.recordBytes] = recordBytes;
      return earlier;
    }
    const entry = state.usedWords;
    const entryEnd = entry + entryWords(keyBytes);
    if (state.count >= this.#countMax || entryEnd > words.length) return TABLE_FULL;
    words[entry + ENTRY.record] = record;
    words[entry + ENTRY.recordBytes] = recordBytes;
    words[entry + ENTRY.keyBytes] = keyBytes;
    const bytes = this.#bytes;
    const keyAt = 4 * (entry + ENTRY.key);
    for (let i = 0; i < keyBytes; i++) bytes[keyAt + i] = source[start + i] as number;
    slots[at] = tag | (entry + 1);
    state.usedWords = entryEnd;
    state.count += 1;
    state.recordBytes += recordBytes;
    return NO_EARLIER;
  }

  /**
   * Grows the table, or shrinks its hash range. Yields the work done, in bytes. Throws `RESOURCE_EXHAUSTED` if a key of
   * this size cannot fit with any range.
   */
  *ensureCapacity(keyBytes: number): Generator<number, void> {
    const state = this.#state;
    const needsSlots = state.count >= this.#countMax;
    if (!needsSlots && this.#words.length < state.wordsMax) {
      this.#words = growWords(state.wordMemory, Math.min(2 * this.#words.length, state.wordsMax));
      this.#bytes = new Uint8Array(this.#words.buffer, 0, this.#words.byteLength);
      return;
    }
    if (needsSlots && this.#slots.length < state.slotsMax) {
      this.#slots = growWords(state.slotMemory, Math.min(4 * this.#slots.length, state.slotsMax));
      this.#limitCount();
    } else {
      const width = Math.floor((state.hashesTo - state.hashesFrom) * KEPT_FRACTION);
      if (width === 0 || entryWords(keyBytes) > state.wordsMax) throw keyTooLarge(keyBytes);
      state.hashesTo = state.hashesFrom + width;
    }
    yield* this.#clearSlots();
    yield* this.#insertAgain();
  }

  /** Empties the table for the next pass. Yields the work done, in bytes. */
  *nextHashRange(): Generator<number, void> {
    const state = this.#state;
    assert(!this.isLastHashRange, "keys are left");
    const slotsUse = state.count / (state.slotsMax * LOAD_MAX);
    const use = Math.max(slotsUse, state.usedWords / state.wordsMax, 1 / 8);
    const fullWidth = (state.hashesTo - state.hashesFrom) / use;
    state.hashesFrom = state.hashesTo;
    const isRestSmall = HASHES - state.hashesFrom <= fullWidth;
    state.hashesTo = isRestSmall ? HASHES : state.hashesFrom + Math.ceil(fullWidth * PLANNED_USE);
    state.usedWords = 0;
    state.count = 0;
    state.recordBytes = 0;
    yield* this.#clearSlots();
  }

  #limitCount(): void {
    const { length } = this.#slots;
    this.#countMax = length * (length < this.#state.slotsMax ? LOAD_TO_GROW : LOAD_MAX);
  }

  *#clearSlots(): Generator<number, void> {
    for (let at = 0; at < this.#slots.length; at += SLOTS_PER_STEP) {
      this.#slots.fill(0, at, at + SLOTS_PER_STEP);
      yield Math.min(SLOTS_PER_STEP, this.#slots.length);
    }
  }

  /** Compacts the entries that are still in the hash range, and rehashes them. The slots must be empty. */
  *#insertAgain(): Generator<number, void> {
    const state = this.#state;
    const end = state.usedWords;
    let left = state.count;
    state.usedWords = 0;
    state.count = 0;
    for (let entry = 0; entry < end; left -= ENTRIES_PER_STEP) {
      const count = Math.min(left, ENTRIES_PER_STEP);
      entry = this.#insertEntries(entry, count);
      yield count * ENTRY_WORK_BYTES;
    }
  }

  /**
   * Rehashes `count` table entries, starting at `#words[first]`, and drops those outside the hash range. Returns the
   * position of the next entry in `#words`.
   */
  #insertEntries(first: number, count: number): number {
    const state = this.#state;
    const slots = this.#slots;
    const words = this.#words;
    const slotMask = slots.length - 1;
    let entry = first;
    for (let done = 0; done < count; done++) {
      const keyBytes = words[entry + ENTRY.keyBytes] as number;
      const keyAt = 4 * (entry + ENTRY.key);
      const length = entryWords(keyBytes);
      if (this.#hash(this.#bytes, keyAt, keyAt + keyBytes) < state.hashesTo) {
        const to = state.usedWords;
        for (let i = 0; to < entry && i < length; i++) words[to + i] = words[entry + i] as number;
        let at = this.#slotHash & slotMask;
        while (slots[at] !== 0) at = (at + 1) & slotMask;
        slots[at] = (this.#slotHash & ~this.#positionMask) | (to + 1);
        state.usedWords += length;
        state.count += 1;
      } else {
        state.recordBytes -= words[entry + ENTRY.recordBytes] as number;
      }
      entry += length;
    }
    return entry;
  }

  /** Whether the entry's key equals the key at `start`. The caller has already compared their lengths. */
  #has(entry: number, source: Uint8Array, start: number): boolean {
    const bytes = this.#bytes;
    const keyAt = 4 * (entry + ENTRY.key);
    for (let i = (this.#words[entry + ENTRY.keyBytes] as number) - 1; i >= 0; i--) {
      if (bytes[keyAt + i] !== source[start + i]) return false;
    }
    return true;
  }

  /**
   * Computes two independent hashes of a key. The returned one is compared with the table's hash range. The other
   * selects the key's slot, and is stored in `#slotHash`.
   */
  #hash(source: Uint8Array, start: number, end: number): number {
    let a = this.#seeds[0] as number;
    let b = this.#seeds[1] as number;
    for (let at = start; at < end; at++) {
      const byte = source[at] as number;
      a = Math.imul(a ^ byte, 0x9e3779b1);
      b = Math.imul(b ^ byte, 0x85ebca6b);
      a ^= a >>> 15;
      b ^= b >>> 13;
    }
    b = Math.imul(b, 0xc2b2ae35);
    this.#slotHash = b ^ (b >>> 16);
    return Math.imul(a, 0x27d4eb2f) >>> 2;
  }
}

function entryWords(keyBytes: number): number {
  return ENTRY.key + ((keyBytes + 3) >>> 2);
}

function keyTooLarge(keyBytes: number): ProglogError {
  return new ProglogError(
    "RESOURCE_EXHAUSTED",
    `a key of ${keyBytes} bytes does not fit into the compaction key table: raise --compaction-key-table-bytes`,
  );
}
