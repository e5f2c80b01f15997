interface Deadline<K> {
  readonly key: K;
  atMs: number;
  /** Breaks ties between equal deadlines, in insertion order. */
  readonly order: number;
  /** The position in the heap. */
  position: number;
}

/**
 * A binary heap with one deadline per key. Updates and deletions are O(log n), so that a heartbeat in a large group is
 * cheap.
 */
export class Deadlines<K> {
  readonly #byKey = new Map<K, Deadline<K>>();
  readonly #heap: Deadline<K>[] = [];
  #order = 0;

  /** The earliest deadline; `Infinity` if there is none. */
  get firstAtMs(): number {
    return this.#heap[0]?.atMs ?? Infinity;
  }

  /** The earliest deadline of any other key; `Infinity` if there is none. */
  firstAtMsExcept(key: K): number {
    const [first, left, right] = this.#heap;
    if (first?.key !== key) return this.firstAtMs;
    return Math.min(left?.atMs ?? Infinity, right?.atMs ?? Infinity);
  }

  set(key: K, atMs: number): void {
    const known = this.#byKey.get(key);
    if (known !== undefined) {
      known.atMs = atMs;
      this.#settle(known);
      return;
    }
    const deadline = { key, atMs, order: this.#order++, position: this.#heap.length };
    this.#byKey.set(key, deadline);
    this.#heap.push(deadline);
    this.#settle(deadline);
  }

  delete(key: K): void {
    const deadline = this.#byKey.get(key);
    if (deadline === undefined) return;
    this.#byKey.delete(key);
    const last = this.#heap.pop();
    if (last === undefined || last === deadline) return;
    this.#put(last, deadline.position);
    this.#settle(last);
  }

  /** Removes and returns the key of the earliest deadline, if that has passed. */
  takeDue(nowMs: number): K | undefined {
    const first = this.#heap[0];
    if (first === undefined || first.atMs > nowMs) return undefined;
    this.delete(first.key);
    return first.key;
  }

  clear(): void {
    this.#byKey.clear();
    this.#heap.length = 0;
  }

  /** Restores the heap order by sifting `deadline` up or down. */
  #settle(deadline: Deadline<K>): void {
    while (deadline.position > 0) {
      const parent = this.#heap[(deadline.position - 1) >> 1] as Deadline<K>;
      if (!isBefore(deadline, parent)) break;
      this.#swap(deadline, parent);
    }
    for (;;) {
      const left = this.#heap[2 * deadline.position + 1];
      if (left === undefined) return;
      const right = this.#heap[2 * deadline.position + 2];
      const child = right !== undefined && isBefore(right, left) ? right : left;
      if (!isBefore(child, deadline)) return;
      this.#swap(child, deadline);
    }
  }

  #swap(a: Deadline<K>, b: Deadline<K>): void {
    const { position } = a;
    this.#put(a, b.position);
    this.#put(b, position);
  }

  #put(deadline: Deadline<K>, position: number): void {
    this.#heap[position] = deadline;
    deadline.position = position;
  }
}

function isBefore<K>(a: Deadline<K>, b: Deadline<K>): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
