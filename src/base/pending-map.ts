/**
 * A map for in-flight work, keyed by single-use numeric ids. A deleted value can be garbage collected immediately.
 *
 * That is not true of a plain `Map`. V8 repeatedly replaces a busy map's internal hash table, and each discarded table
 * points to its successor. Once one table is promoted to the old generation, it keeps all later tables and their values
 * alive until the next full GC. If the values are requests, that retains nearly all the memory that they allocate. So
 * this class wraps each value in a box, and empties the box on deletion.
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
