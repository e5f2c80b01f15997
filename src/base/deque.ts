/** The capacity of an empty deque; always a power of two. */
const CAPACITY_MIN = 16;
/** A deque up to this capacity does not shrink. */
const CAPACITY_KEPT = 1024;

/**
 * A double-ended queue with constant cost per operation. It keeps no reference to an element after removing it.
 *
 * It uses a ring buffer. A plain array with an advancing start index would have to be copied repeatedly. The discarded
 * arrays would still reference removed elements, keeping them in memory until those arrays are garbage collected.
 */
export class Deque<T> {
  #buffer: (T | undefined)[] = emptyBuffer(CAPACITY_MIN);
  #firstPosition = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(item: T): void {
    if (this.#length === this.#buffer.length) this.#resize(2 * this.#length);
    this.#buffer[this.#positionOf(this.#length)] = item;
    this.#length += 1;
  }

  /** Adds an element at the front. */
  unshift(item: T): void {
    if (this.#length === this.#buffer.length) this.#resize(2 * this.#length);
    this.#firstPosition = this.#positionOf(-1);
    this.#buffer[this.#firstPosition] = item;
    this.#length += 1;
  }

  /** The element at this distance from the front; undefined if there is none. */
  at(position: number): T | undefined {
    return position < 0 || position >= this.#length
      ? undefined
      : this.#buffer[this.#positionOf(position)];
  }

  peek(): T | undefined {
    return this.#buffer[this.#firstPosition];
  }

  peekLast(): T | undefined {
    return this.at(this.#length - 1);
  }

  shift(): T | undefined {
    if (this.#length === 0) return undefined;
    const item = this.#buffer[this.#firstPosition];
    this.#buffer[this.#firstPosition] = undefined;
    this.#firstPosition = this.#positionOf(1);
    this.#length -= 1;
    this.#shrink();
    return item;
  }

  pop(): T | undefined {
    if (this.#length === 0) return undefined;
    this.#length -= 1;
    const position = this.#positionOf(this.#length);
    const item = this.#buffer[position];
    this.#buffer[position] = undefined;
    this.#shrink();
    return item;
  }

  /** The elements in `[from, to)`, counted from the front. */
  slice(from: number, to: number): T[] {
    const items: T[] = [];
    for (let at = from; at < Math.min(to, this.#length); at++) items.push(this.at(at) as T);
    return items;
  }

  clear(): void {
    this.#buffer = emptyBuffer(CAPACITY_MIN);
    this.#firstPosition = 0;
    this.#length = 0;
  }

  /** Iterates from front to back. */
  *[Symbol.iterator](): Generator<T, void> {
    for (let at = 0; at < this.#length; at++) yield this.at(at) as T;
  }

  #positionOf(at: number): number {
    return (this.#firstPosition + at) & (this.#buffer.length - 1);
  }

  #shrink(): void {
    const { length } = this.#buffer;
    if (length > CAPACITY_KEPT && 4 * this.#length <= length) this.#resize(length / 2);
  }

  #resize(length: number): void {
    const buffer = emptyBuffer<T>(length);
    for (let at = 0; at < this.#length; at++) {
      const position = this.#positionOf(at);
      buffer[at] = this.#buffer[position];
      // Clear the slot, so that the old buffer does not keep the element alive.
      this.#buffer[position] = undefined;
    }
    this.#buffer = buffer;
    this.#firstPosition = 0;
  }
}

function emptyBuffer<T>(length: number): (T | undefined)[] {
  return new Array<T | undefined>(length).fill(undefined);
}
