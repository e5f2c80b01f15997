import { Deque } from "../deque.ts";
import { usedRatio } from "./quota.ts";

interface Line<T> {
  subject: string;
  readonly items: Deque<T>;
  /** The quanta charged to the subject that it has not yet paid off by yielding a turn. */
  used: number;
}

/**
 * A queue that serves subjects round robin, and keeps the order of the items of each. So the wait of a
 * subject depends on the number of other subjects, and not on the number of their items.
 *
 * Costs are given in quanta. A subject continues until it has used one, and sits out a round for each
 * that it has used beyond it (surplus round robin).
 */
export class RoundRobinQueue<T> {
  readonly #lines = new Map<string, Line<T>>();
  /** The subjects with items. The first is served next. */
  readonly #order = new Deque<Line<T>>();
  /** An emptied line, kept for reuse: a busy queue empties often, and should not grow a new buffer each time. */
  #spare: Line<T> | undefined;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  get subjectCount(): number {
    return this.#order.length;
  }

  /** Whether a further item is within the subject's share of a queue for `lengthMax` items. */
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

  /** The next item. It changes only by `shift`, `charge`, `pass`, and `unshift` for its subject. */
  peek(): T | undefined {
    return this.#order.peek()?.items.peek();
  }

  /** The current subject's item at `distance` from the head of its queue. */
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
