import { Deque } from "#base";
import type { Ordering } from "./proposal-order.ts";

interface Sequence<T> {
  /** Whether the items that have entered are barriers. */
  isBarrier: boolean;
  enteredCount: number;
  readonly waiting: Deque<{ readonly item: T; readonly isBarrier: boolean }>;
}

/**
 * Keeps items from passing a barrier with the same key, and a barrier from passing them. An item may enter its queue
 * only when all earlier items of the other kind have left theirs. Items of the same kind enter in order.
 */
export class Barriers<T> {
  readonly #sequences = new Map<string, Sequence<T>>();
  readonly #enter: (item: T) => void;

  /** `enter` adds an item to its queue. */
  constructor(enter: (item: T) => void) {
    this.#enter = enter;
  }

  add(item: T, { key, isBarrier }: Ordering): void {
    let sequence = this.#sequences.get(key);
    if (sequence === undefined) {
      sequence = { isBarrier, enteredCount: 0, waiting: new Deque() };
      this.#sequences.set(key, sequence);
    }
    sequence.waiting.push({ item, isBarrier });
    this.#advance(sequence);
  }

  /** Call this when an item with this key has left its queue. */
  left(key: string): void {
    const sequence = this.#sequences.get(key) as Sequence<T>;
    sequence.enteredCount -= 1;
    this.#advance(sequence);
    if (sequence.enteredCount === 0) this.#sequences.delete(key);
  }

  /** The items that have not entered yet. */
  *[Symbol.iterator](): Generator<T, void> {
    for (const { waiting } of this.#sequences.values()) for (const { item } of waiting) yield item;
  }

  #advance(sequence: Sequence<T>): void {
    const { waiting } = sequence;
    for (let next = waiting.peek(); next !== undefined; next = waiting.peek()) {
      if (sequence.enteredCount > 0 && next.isBarrier !== sequence.isBarrier) return;
      waiting.shift();
      sequence.isBarrier = next.isBarrier;
      sequence.enteredCount += 1;
      this.#enter(next.item);
    }
  }
}
