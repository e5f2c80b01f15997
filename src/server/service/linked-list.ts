import { RoundRobinQueue } from "#base";
import type { Sharer } from "#base";

/**
 * A member of an intrusive linked list, which is in at most one list at a time. Tens of thousands of waiting streams
 * move between lists with every commit, and leave at any position. The links are in the members, so that this needs
 * neither a search nor an allocation.
 */
export class Linked {
  #previous: Linked = this;
  #next: Linked = this;

  /** The next member; at the end, the list itself. */
  get next(): Linked {
    return this.#next;
  }

  get linked(): boolean {
    return this.#next !== this;
  }

  /** Removes this member from its list, if any. */
  unlink(): void {
    this.#previous.#next = this.#next;
    this.#next.#previous = this.#previous;
    this.#previous = this;
    this.#next = this;
  }

  /** Inserts this member before `other`, or at the end of the list if `other` is the list itself. */
  linkBefore(other: Linked): void {
    this.unlink();
    this.#previous = other.#previous;
    this.#next = other;
    other.#previous.#next = this;
    other.#previous = this;
  }

  /** Moves all other members of this ring before `other`. Afterwards this member is alone. */
  protected spliceBefore(other: Linked): void {
    if (this.#next === this) return;
    const first = this.#next;
    const last = this.#previous;
    first.#previous = other.#previous;
    other.#previous.#next = first;
    last.#next = other;
    other.#previous = last;
    this.#previous = this;
    this.#next = this;
  }
}

/** A queue with O(1) removal at any position (`member.unlink()`). */
export class LinkedList<T extends Linked> extends Linked {
  get empty(): boolean {
    return !this.linked;
  }

  /** Appends a member, and removes it from its previous list. */
  push(member: T): void {
    member.linkBefore(this);
  }

  /** Removes the first member. */
  shift(): T | undefined {
    if (this.empty) return undefined;
    const first = this.next as T;
    first.unlink();
    return first;
  }

  /** Moves all members of another list to the end of this one, in O(1). */
  takeAll(other: LinkedList<T>): void {
    other.spliceBefore(this);
  }
}

/** A queue like `LinkedList` that serves senders round robin. */
export class LinkedRoundRobin<T extends Linked> {
  /** One list per sender. A list can be empty, because members can unlink themselves at any time. */
  readonly #lists = new RoundRobinQueue<LinkedList<T>>();

  /**
   * The list to which the members of a sender are added. Do not keep a reference, because empty lists are discarded.
   */
  of(sender: Sharer): LinkedList<T> {
    let list = this.#lists.lastOf(sender);
    if (list === undefined) this.#lists.push(sender, (list = new LinkedList()));
    return list;
  }

  peek(): T | undefined {
    const lists = this.#lists;
    while (lists.peek()?.empty === true) lists.shift(0);
    return lists.peek()?.next as T | undefined;
  }

  /** Removes the next member, and moves on to the next sender. */
  shift(): T | undefined {
    const first = this.peek();
    first?.unlink();
    this.#lists.charge(1);
    return first;
  }
}
