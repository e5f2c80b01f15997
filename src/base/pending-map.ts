/**
 * Work that is in progress, by a number that is used once. A value is released when it is deleted.
 *
 * A plain `Map` would keep it. V8 replaces the table of a map as entries come and go, and each former
 * table refers to the next. If one of them is in the old generation, the values of all later ones
 * survive until the next full collection: for requests, nearly all memory that they allocate.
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

  /** In the order in which they were set. As with a `Map`, the loop may add and delete values. */
  *[Symbol.iterator](): Generator<[number, Value], void> {
    for (const [id, { value }] of this.#boxes) yield [id, value as Value];
  }
}
