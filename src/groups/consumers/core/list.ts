/**
 * An element of an intrusive linked list. It can be in only one list at a time. The element holds its own links, so
 * moving it to another list allocates no memory.
 */
export interface Member<T extends Member<T>> {
  list: List<T> | undefined;
  previous: T | undefined;
  next: T | undefined;
}

/** A FIFO queue, implemented as a doubly linked list so that any member can be removed in constant time. */
export class List<T extends Member<T>> {
  first: T | undefined;
  last: T | undefined;

  /** Appends the member, after removing it from its current list. */
  push(member: T): void {
    unlink(member);
    this.#link(member, this.last, undefined);
  }

  unshift(member: T): void {
    unlink(member);
    this.#link(member, undefined, this.first);
  }

  #link(member: T, previous: T | undefined, next: T | undefined): void {
    member.list = this;
    member.previous = previous;
    member.next = next;
    if (previous === undefined) this.first = member;
    else previous.next = member;
    if (next === undefined) this.last = member;
    else next.previous = member;
  }
}

export function unlink<T extends Member<T>>(member: T): void {
  const { list, previous, next } = member;
  if (list === undefined) return;
  if (previous === undefined) list.first = next;
  else previous.next = next;
  if (next === undefined) list.last = previous;
  else next.previous = previous;
  member.list = member.previous = member.next = undefined;
}
