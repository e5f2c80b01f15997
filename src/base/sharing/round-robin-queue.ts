import { Deque } from "../deque.ts";
import { usedRatio } from "./shares.ts";

interface Line<T> {
  subject: string;
  readonly items: Deque<T>;
  /**
   * How much of its per-round budget of 1 the subject has spent. Serving an item adds the item's cost. When the budget
   * is exhausted, 1 is subtracted and the next subject is served, so any excess carries over.
   */
  used: number;
}

/**
 * Keeps one FIFO queue per subject (client identity), and serves these queues round robin. A subject's wait therefore
 * depends on how many other subjects there are, and not on how many items they have queued.
 *
 * Each item has a cost, and each subject has a budget of 1 per round. A subject is served until it has spent its
 * budget. Any excess carries over, so a subject skips one round for each whole unit of excess (surplus round robin).
 */
export class RoundRobinQueue<T> {
  readonly #lines = new Map<string, Line<T>>();
  /** The subjects with items. The first is served next. */
  readonly #order = new Deque<Line<T>>();
  /** An empty per-subject queue, kept for reuse. Queues drain often, and should not grow a new buffer each time. */
  #spare: Line<T> | undefined;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  get subjectCount(): number {
    return this.#order.length;
  }

  /**
   * Whether `subject` can enqueue one more item without exceeding its fair share of the total capacity, `lengthMax`.
   */
  hasCapacityFor(subject: string, lengthMax: number): boolean {
    return usedRatio(subject, this.lengthOf(subject) + 1, lengthMax, this.#length + 1) <= 1;
  }

  lengthOf(subject: string): number {
    return this.#lines.get(subject)?.items.length ?? 0;
  }

  push(subject: string, item: T): void {
    this.#lineOf(subject).items.push(item);
    this.#length += 1;
  }

  /** Adds an item before the others of its subject. */
  unshift(subject: string, item: T): void {
    this.#lineOf(subject).items.unshift(item);
    this.#length += 1;
  }

  /**
   * Returns the next item without removing it. The result stays the same until `shift`, `charge` or `pass` is called,
   * or until `unshift` is called for the item's subject.
   */
  peek(): T | undefined {
    return this.#order.peek()?.items.peek();
  }

  /** Looks `distance` items ahead in the queue of the subject being served. A distance of 0 is the same as `peek`. */
  behind(distance: number): T | undefined {
    return this.#order.peek()?.items.at(distance);
  }

  lastOf(subject: string): T | undefined {
    return this.#lines.get(subject)?.items.peekLast();
  }

  shift(cost = 1): T | undefined {
    const line = this.#order.peek();
    if (line === undefined) return undefined;
    const item = line.items.shift();
    this.#length -= 1;
    if (line.items.length > 0) {
      this.charge(cost);
    } else {
      this.#order.shift();
      this.#lines.delete(line.subject);
      this.#spare = line;
      this.#advance();
    }
    return item;
  }

  /** Charges `cost` to the next item's subject, without dequeuing the item. */
  charge(cost: number): void {
    const line = this.#order.peek();
    if (line === undefined || this.#order.length === 1) return;
    line.used += cost;
    this.#advance();
  }

  /** Moves on to the next subject, because the next item cannot be served now. */
  pass(): void {
    const line = this.#order.shift();
    if (line !== undefined) this.#order.push(line);
  }

  /** The oldest item of each subject. */
  *firsts(): Generator<T, void> {
    for (const { items } of this.#order) yield items.peek() as T;
  }

  /** Iterates subject by subject, which is not the order in which items are served. */
  *[Symbol.iterator](): Generator<T, void> {
    for (const { items } of this.#order) yield* items;
  }

  #advance(): void {
    for (let line = this.#order.peek(); line !== undefined && line.used >= 1;) {
      line.used = this.#order.length === 1 ? 0 : line.used - 1;
      this.pass();
      line = this.#order.peek();
    }
  }

  #lineOf(subject: string): Line<T> {
    const first = this.#order.peek();
    let line = first?.subject === subject ? first : this.#lines.get(subject);
    if (line !== undefined) return line;
    line = this.#spare ?? { subject, items: new Deque<T>(), used: 0 };
    this.#spare = undefined;
    line.subject = subject;
    line.used = 0;
    this.#lines.set(subject, line);
    this.#order.push(line);
    return line;
  }
}
