import { chance, type Random } from "../../src/base/index.ts";
import { decodeHead, encodeHead, type Head } from "../../src/storage/archive/catalog/head.ts";
import {
  decodeRow,
  isSorted,
  keyOf,
  rangeOf,
  type Row,
  ROW_BYTES,
} from "../../src/storage/archive/packs/row.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";

/** Less than the size of a batch. */
const FLIP_DISTANCE_BYTES = 32;

/** The objects of the bucket. It stores some packs with flipped bits, and knows which. */
export class Objects extends Map<string, Uint8Array> {
  readonly store: MemoryStore = new MemoryStore(this);
  spoiltShare = 0;
  readonly #random: Random;
  /** By key. A repeated upload has the same fate, so that no pack changes after it was read back. */
  readonly #isSpoilt = new Map<string, boolean>();
  readonly #heads = new WeakMap<Uint8Array, Head>();

  constructor(random: Random) {
    super();
    this.#random = random;
  }

  override set(key: string, bytes: Uint8Array): this {
    if (!key.startsWith("packs/")) return super.set(key, bytes);
    const isSpoilt = this.#isSpoilt.get(key) ?? chance(this.#random, this.spoiltShare);
    this.#isSpoilt.set(key, isSpoilt);
    return super.set(key, isSpoilt ? spoilt(bytes) : bytes);
  }

  /** It has all rows: no run is long enough for a page. */
  get head(): Head | undefined {
    const bytes = this.get("head");
    if (bytes === undefined) return undefined;
    if (!this.#heads.has(bytes)) this.#heads.set(bytes, decodeHead(bytes, this.store));
    return this.#heads.get(bytes);
  }

  /** Takes a pack out of `head`, as a rebuild does after its loss. */
  makeGap(): Row | undefined {
    const { head } = this;
    const lost = head?.rows.at(-2);
    if (head === undefined || lost === undefined) return undefined;
    const rows = head.rows.filter((row) => row !== lost);
    this.set("head", encodeHead({ ...head, rows, token: 1, epoch: head.epoch + 1 }));
    this.delete(keyOf(lost));
    return lost;
  }

  /** Deletes a verified pack that has only entries from the log start on, and fits. `head` still lists it. */
  lose(fits: (row: Row) => boolean): Row | undefined {
    const { rows = [], verifiedEnd = 0 } = this.head ?? {};
    const logStart = rows.at(-1)?.logStartAfter ?? 0;
    const lost = rows.findLast(
      (row) => row.before.index >= logStart && row.after.index <= verifiedEnd && fits(row),
    );
    if (lost !== undefined) this.delete(keyOf(lost));
    return lost;
  }

  /** Describes an object that has one of these values. */
  withValue(
    values: readonly string[],
    counts: (key: string) => boolean = () => true,
  ): string | undefined {
    for (const [key, bytes] of this) {
      const found = counts(key) ? valueIn(bytes, values) : undefined;
      if (found !== undefined) return `${key} has the erased ${found}`;
    }
    return undefined;
  }

  /** Why a server of this cluster cannot rely on the archive for the entries `[from, end)`. */
  doubt(clusterId: string, from: number, end: number): string | undefined {
    const { head } = this;
    if (head?.owner !== clusterId || !head.isOnlyCopy) return "the archive is not its only copy";
    if (end > head.verifiedEnd) return `packs are verified only up to ${head.verifiedEnd}`;
    for (let next = Math.max(from, head.rows.at(-1)?.logStartAfter ?? 0); next < end;) {
      const row = head.rows.find(({ before, after }) => before.index <= next && next < after.index);
      if (row === undefined) return `no pack has entry ${next}`;
      const key = keyOf(row);
      if (!this.has(key) || this.#isSpoilt.get(key) === true) return `${key} is not intact`;
      next = row.after.index;
    }
    return undefined;
  }
}

/**
 * Damages a pack so that it cannot be read. A sorted pack stores its metadata twice, and survives a single flip there,
 * so its entries get many.
 */
function spoilt(bytes: Uint8Array): Uint8Array {
  const row = decodeRow(bytes.subarray(-ROW_BYTES));
  const middle = bytes.length >> 1;
  const { from, to } =
    row && isSorted(row) ? rangeOf(row, "log") : { from: middle, to: middle + 1 };
  const damaged = Uint8Array.from(bytes);
  for (let at = from; at < to; at += FLIP_DISTANCE_BYTES) damaged[at] = (bytes[at] as number) ^ 1;
  return damaged;
}

export function valueIn(bytes: Uint8Array, values: readonly string[]): string | undefined {
  const text = Buffer.from(bytes);
  return values.find((value) => text.includes(value));
}
