import { firstIndexWhere } from "#base";

const CHUNK_ITEMS_MAX = 512;

interface Chunk {
  readonly offsets: number[];
  readonly values: number[];
  /** The cached sum of `offset - value`. See `differenceBelow`. */
  difference: number | undefined;
}

/** A sorted map from offsets to numbers. It is split into chunks, so that a change stays cheap with millions of items. */
export class OffsetMap {
  size = 0;
  readonly #chunks: Chunk[] = [];

  get(offset: number): number | undefined {
    const chunk = this.#chunks[this.#chunkFor(offset)];
    if (chunk === undefined) return undefined;
    const at = indexIn(chunk, offset);
    return chunk.offsets[at] === offset ? chunk.values[at] : undefined;
  }

  /** The first offset at or after `from`, or Infinity. */
  next(from: number): number {
    const chunk = this.#chunks[this.#chunkFor(from)];
    return chunk?.offsets[indexIn(chunk, from)] ?? Infinity;
  }

  /** The highest offset, or -1. */
  get last(): number {
    return this.#chunks.at(-1)?.offsets.at(-1) ?? -1;
  }

  /** Calls `visit` for the items from `from` on, until it returns false. It must not change the map. */
  visit(from: number, visit: (offset: number, value: number) => boolean): void {
    for (let index = this.#chunkFor(from); index < this.#chunks.length; index++) {
      const chunk = this.#chunks[index] as Chunk;
      for (let at = indexIn(chunk, from); at < chunk.offsets.length; at++) {
        if (!visit(chunk.offsets[at] as number, chunk.values[at] as number)) return;
      }
    }
  }

  /** The values of the first `countMax` offsets in [`from`, `to`). */
  values(from = 0, to: number = Infinity, countMax: number = Infinity): number[] {
    const values: number[] = [];
    this.visit(from, (offset, value) => offset < to && values.push(value) < countMax);
    return values;
  }

  set(offset: number, value: number): void {
    const chunks = this.#chunks;
    const index = Math.min(this.#chunkFor(offset), chunks.length - 1);
    const chunk = chunks[index];
    const at = chunk === undefined ? 0 : indexIn(chunk, offset);
    if (chunk !== undefined) chunk.difference = undefined;
    if (chunk?.offsets[at] === offset) {
      chunk.values[at] = value;
      return;
    }
    this.size += 1;
    // Offsets mostly arrive in order. Beginning a new chunk then leaves the earlier ones full.
    if (chunk === undefined || at === CHUNK_ITEMS_MAX) {
      chunks.push({ offsets: [offset], values: [value], difference: undefined });
    } else if (at === chunk.offsets.length) {
      chunk.offsets.push(offset);
      chunk.values.push(value);
    } else {
      chunk.offsets.splice(at, 0, offset);
      chunk.values.splice(at, 0, value);
      if (chunk.offsets.length <= CHUNK_ITEMS_MAX) return;
      const offsets = chunk.offsets.splice(CHUNK_ITEMS_MAX / 2);
      const values = chunk.values.splice(CHUNK_ITEMS_MAX / 2);
      chunks.splice(index + 1, 0, { offsets, values, difference: undefined });
    }
  }

  delete(offset: number): void {
    const index = this.#chunkFor(offset);
    const chunk = this.#chunks[index];
    const at = chunk === undefined ? 0 : indexIn(chunk, offset);
    if (chunk?.offsets[at] !== offset) return;
    this.size -= 1;
    chunk.offsets.splice(at, 1);
    chunk.values.splice(at, 1);
    chunk.difference = undefined;
    // Without merging, scattered survivors would each keep a chunk.
    const earlier = this.#chunks[index - 1];
    if (earlier && earlier.offsets.length + chunk.offsets.length <= CHUNK_ITEMS_MAX / 2) {
      earlier.offsets.push(...chunk.offsets.splice(0));
      earlier.values.push(...chunk.values);
      earlier.difference = undefined;
    }
    if (chunk.offsets.length === 0) this.#chunks.splice(index, 1);
  }

  countBelow(to: number): number {
    const end = this.#chunkFor(to);
    const partial = this.#chunks[end];
    if (partial === undefined) return this.size;
    let count = indexIn(partial, to);
    for (let index = 0; index < end; index++) count += (this.#chunks[index] as Chunk).values.length;
    return count;
  }

  /** The sum of `offset - value` over the offsets below `to`. For an `OffsetSet`, that is the size of its ranges. */
  differenceBelow(to: number): number {
    const end = this.#chunkFor(to);
    const partial = this.#chunks[end];
    let sum = partial === undefined ? 0 : differenceIn(partial, indexIn(partial, to));
    for (let index = 0; index < end; index++) {
      const chunk = this.#chunks[index] as Chunk;
      sum += chunk.difference ??= differenceIn(chunk, chunk.offsets.length);
    }
    return sum;
  }

  /** The first chunk that has an offset at or after `offset`. */
  #chunkFor(offset: number): number {
    const chunks = this.#chunks;
    if (offset > this.last) return chunks.length;
    return firstIndexWhere(chunks.length, (at) => {
      const { offsets } = chunks[at] as Chunk;
      return (offsets[offsets.length - 1] as number) >= offset;
    });
  }
}

function indexIn({ offsets }: Chunk, offset: number): number {
  if (offset > (offsets[offsets.length - 1] as number)) return offsets.length;
  return firstIndexWhere(offsets.length, (at) => (offsets[at] as number) >= offset);
}

function differenceIn({ offsets, values }: Chunk, count: number): number {
  let sum = 0;
  for (let at = 0; at < count; at++) sum += (offsets[at] as number) - (values[at] as number);
  return sum;
}
