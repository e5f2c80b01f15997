import { largestUser } from "#base";
import type { Producer } from "./codec.ts";

/**
 * Groups producers by owner, to choose which producer a full table evicts. Producers of an owner that exceeds its share
 * are evicted first.
 *
 * The choice depends only on the set of producers, not on the order of insertion. All replicas must evict the same
 * producer, including replicas that have just restored their table.
 */
export class ProducerShares {
  readonly #share: number;
  readonly #byOwner = new Map<string, Map<number, Producer>>();
  /** The producers of each owner that exceeds its share. There are fewer than (table size / share) such owners. */
  readonly #large = new Set<Map<number, Producer>>();
  /**
   * Whether each owner's producers are kept in LRU order. Maintaining the order takes work for every batch, so it
   * starts only when the first producer must be chosen for eviction.
   */
  #isOrdered = false;

  constructor(share: number) {
    this.#share = share;
  }

  get ownerCount(): number {
    return this.#byOwner.size;
  }

  /** The owner with the most producers; empty if there is none. */
  largestOwner(): string {
    return largestUser(this.#byOwner, ({ size }) => size) ?? "";
  }

  countOf(owner: string): number {
    return this.#byOwner.get(owner)?.size ?? 0;
  }

  /** Adds a producer, which must have been used more recently than all producers added before it. */
  add(producer: Producer): void {
    let owned = this.#byOwner.get(producer.owner);
    if (owned === undefined) {
      owned = new Map();
      this.#byOwner.set(producer.owner, owned);
    }
    owned.set(producer.id, producer);
    if (owned.size > this.#share) this.#large.add(owned);
  }

  remove({ id, owner }: Producer): void {
    const owned = this.#byOwner.get(owner);
    if (owned?.delete(id) !== true) return;
    if (owned.size <= this.#share) this.#large.delete(owned);
    if (owned.size === 0) this.#byOwner.delete(owner);
  }

  /** Marks a producer as the most recently used one. */
  used(producer: Producer): void {
    if (!this.#isOrdered) return;
    const owned = this.#byOwner.get(producer.owner);
    owned?.delete(producer.id);
    owned?.set(producer.id, producer);
  }

  clear(): void {
    this.#byOwner.clear();
    this.#large.clear();
    this.#isOrdered = false;
  }

  /**
   * Returns the producer to evict: the least recently used producer of the owner that has the most producers. If
   * several owners tie, returns the least recently used of all their producers. Returns undefined if no owner exceeds
   * its share of the table.
   */
  firstAboveShare(): Producer | undefined {
    if (!this.#isOrdered) this.#order();
    let found: Producer | undefined;
    let size = 0;
    for (const owned of this.#large) {
      if (owned.size < size) continue;
      const [first] = owned.values();
      if (first === undefined) continue;
      if (owned.size > size || first.lastIndex < (found?.lastIndex ?? Infinity)) found = first;
      size = owned.size;
    }
    return found;
  }

  /** Returns the least recently used producer of the same owner, excluding the given producer. */
  firstBeside({ id, owner }: Producer): Producer | undefined {
    const [first, second] = this.#byOwner.get(owner)?.values() ?? [];
    return first?.id === id ? second : first;
  }

  /** Sorts each owner's producers into LRU order. Runs when the first producer must be chosen for eviction. */
  #order(): void {
    for (const owned of this.#byOwner.values()) {
      const producers = [...owned.values()].sort((a, b) => a.lastIndex - b.lastIndex);
      owned.clear();
      for (const producer of producers) owned.set(producer.id, producer);
    }
    this.#isOrdered = true;
  }
}
