/**
 * Tracks in-flight work by single-use numeric ids, and releases each value as soon as it is deleted.
 *
 * A plain `Map` would retain deleted values. V8 replaces a map's backing table as entries come and go, and each old
 * table points to the next. Once a table reaches the old generation, the values in all later tables survive until the
 * next full GC. For requests, that is nearly all the memory that they allocate.
 */
export class PendingMap<Value> {
  readonly #boxes = new Map<number, { value: Value | undefined }>();

  get size(): number {
    return this.#boxes.size;
  }

  set(id: number, value: Value): void {
    this.#boxes.set(id, { value });
  }

  /** Deletes a value and returns it; undefined if there is none. */
  take(id: number): Value | undefined {
    const box = this.#boxes.get(id);
    if (box === undefined) return undefined;
    const { value } = box;
    box.value = undefined;
    this.#boxes.delete(id);
    return value;
  }

  get(id: number): Value | undefined {
    return this.#boxes.get(id)?.value;
  }

  /** Deletes all values, and returns them in the order in which they were set. */
  takeAll(): Value[] {
    return [...this.#boxes.keys()].map((id) => this.take(id) as Value);
  }

  /** Iterates in insertion order. As with a `Map`, the loop may add and delete values. */
  *[Symbol.iterator](): Generator<[number, Value], void> {
    for (const [id, { value }] of this.#boxes) yield [id, value as Value];
  }
}
