interface Owned<V> {
  readonly owner: string;
  readonly value: V;
}

/** The map grows by this factor before it is trimmed, so that trimming has a constant cost per entry. */
const SLACK = 1.25;

/**
 * A size-limited map in which each entry has an owner (an authenticated client). A full map evicts the least recently
 * written entries of the owners that have the most entries. If there is only one owner, it may fill the whole map.
 */
export class SharedMap<V> {
  readonly #sizeKept: number;
  readonly #onDropped: (owner: string, value: V) => void;
  /** Least recently set first. */
  readonly #entries = new Map<string, Owned<V>>();

  /** Keeps at least `sizeKept` entries, and at most a quarter more. */
  constructor(sizeKept: number, onDropped: (owner: string, value: V) => void) {
    this.#sizeKept = sizeKept;
    this.#onDropped = onDropped;
  }

  get size(): number {
    return this.#entries.size;
  }

  get(key: string): V | undefined {
    return this.#entries.get(key)?.value;
  }

  set(key: string, owner: string, value: V): void {
    this.#entries.delete(key);
    this.#entries.set(key, { owner, value });
    if (this.#entries.size > this.#sizeKept * SLACK) this.#trim();
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
  }

  #trim(): void {
    const counts = new Map<string, number>();
    for (const { owner } of this.#entries.values()) counts.set(owner, (counts.get(owner) ?? 0) + 1);
    const share = fairShare([...counts.values()], this.#sizeKept);
    for (const [key, { owner, value }] of this.#entries) {
      if (this.#entries.size === this.#sizeKept) return;
      const count = counts.get(owner) ?? 0;
      if (count <= share) continue;
      counts.set(owner, count - 1);
      this.#entries.delete(key);
      this.#onDropped(owner, value);
    }
  }
}

/** The highest per-owner limit at which all counts together fit into `capacity` (max-min fairness). */
function fairShare(counts: readonly number[], capacity: number): number {
  let left = capacity;
  for (const [at, count] of counts.toSorted((a, b) => a - b).entries()) {
    const share = Math.floor(left / (counts.length - at));
    if (count > share) return share;
    left -= count;
  }
  return capacity;
}
