import { Deque } from "../deque.ts";
import { RoundRobinQueue } from "./round-robin-queue.ts";
import { nameAt, type Sender, SENDER_LEVELS } from "./sender.ts";

/** The cost with which a newcomer may pass through each express queue, from the first to the last. */
const EXPRESS_COSTS_MAX = [1 / 8, 1] as const;
/**
 * Each quantum that is served behind an express queue lets that queue pass with this many quanta, up to `CREDIT_MAX`.
 */
const CREDIT_PER_QUANTUM = 1 / 4;
const CREDIT_MAX = 2;
/** The most empty lines that each level keeps for reuse. */
const SPARE_LINES_MAX = 128;

/**
 * A queue in which principals take turns, the client ids of one principal share its turns, and the connections of one
 * client id share that id's turns. Opening more connections or using more ids therefore gains nothing at a higher
 * level. The items of one connection stay in order.
 *
 * Each level is a `RoundRobinQueue`, so a turn is one quantum of cost. A small item would still wait for one turn of
 * each busy sibling, and a single item can be many quanta. A *newcomer*, which had nothing queued, may therefore pass
 * its siblings with its first quantum, like a sparse flow in RFC 8290. Large writers that send in bursts are newcomers
 * too, so there are two *express queues*: the first one is only for a small fraction of a quantum. Such a queue needs
 * credit, which is earned only behind it, so it cannot starve the others.
 *
 * `push` and `unshift` can change which item is next.
 */
export class FairQueue<T> {
  readonly #root: Branch<T>;
  /** An item that was pushed into the empty queue. It needs no turns, so it enters the tree only if another follows. */
  #lone: { readonly sender: Sender; readonly item: T } | undefined;

  /** `costOf` returns an item's size in quanta. */
  constructor(costOf: (item: T) => number) {
    this.#root = new Branch<T>(
      0,
      costOf,
      Array.from({ length: SENDER_LEVELS }, () => []),
    );
  }

  get length(): number {
    return this.#lone === undefined ? this.#root.length : 1;
  }

  push(sender: Sender, item: T): void {
    if (this.length === 0) this.#lone = { sender, item };
    else this.#enter(sender).push(item);
  }

  /** Adds an item before the others of its connection. */
  unshift(sender: Sender, item: T): void {
    this.#enter(sender).unshift(item);
  }

  peek(): T | undefined {
    return this.behind(0);
  }

  /** Looks `distance` items ahead in the queue of the connection being served. */
  behind(distance: number): T | undefined {
    if (this.#lone !== undefined) return distance === 0 ? this.#lone.item : undefined;
    return this.length === 0 ? undefined : this.#root.front().at(distance);
  }

  shift(): T | undefined {
    const lone = this.#lone;
    this.#lone = undefined;
    return this.#root.length === 0 ? lone?.item : this.#root.shift();
  }

  /** Iterates connection by connection, which is not the order in which items are served. */
  [Symbol.iterator](): Iterator<T> {
    return this.#lone === undefined ? this.#root[Symbol.iterator]() : [this.#lone.item].values();
  }

  #enter(sender: Sender): Deque<T> {
    const lone = this.#lone;
    this.#lone = undefined;
    if (lone !== undefined) this.#root.enter(lone.sender).push(lone.item);
    return this.#root.enter(sender);
  }
}

/** The items of one principal, client id or connection. */
interface Line<T> {
  name: string;
  readonly items: Branch<T> | Deque<T>;
  /** The cost that it has been served as a newcomer. */
  spent: number;
}

interface ExpressQueue<T> {
  readonly costMax: number;
  readonly lines: Deque<Line<T>>;
  credit: number;
}

/**
 * The lines of one level that have the same parent. Each line moves through `#express`, and then stays in `#rotation`.
 */
class Branch<T> {
  length = 0;
  readonly #level: number;
  readonly #costOf: (item: T) => number;
  readonly #lines = new Map<string, Line<T>>();
  readonly #express = EXPRESS_COSTS_MAX.map((costMax): ExpressQueue<T> => ({
    costMax,
    lines: new Deque(),
    credit: CREDIT_MAX,
  }));
  readonly #rotation = new RoundRobinQueue<Line<T>>();
  /**
   * The empty lines of the whole queue, by level. A client that waits for each response drains its line with every
   * item, and a new line costs a dozen objects.
   */
  readonly #spares: readonly Line<T>[][];

  constructor(level: number, costOf: (item: T) => number, spares: readonly Line<T>[][]) {
    this.#level = level;
    this.#costOf = costOf;
    this.#spares = spares;
  }

  /** Counts one more item, and returns the connection's queue, to which the caller must add it. */
  enter(sender: Sender): Deque<T> {
    const name = nameAt(sender, this.#level);
    const { items } = this.#lines.get(name) ?? this.#open(name);
    this.length += 1;
    return items instanceof Branch ? items.enter(sender) : items;
  }

  /** The queue of the connection that is served next. */
  front(): Deque<T> {
    return frontOf(this.#next());
  }

  shift(): T {
    const line = this.#next();
    const item = line.items.shift() as T;
    const cost = this.#costOf(item);
    const isDrained = line.items.length === 0;
    this.length -= 1;
    const queue = this.#settleCredit(cost);
    if (queue !== undefined) {
      line.spent += cost;
      if (isDrained) queue.lines.shift();
    } else if (isDrained) {
      this.#rotation.shift(cost);
    } else {
      this.#rotation.charge(cost);
    }
    if (isDrained) {
      this.#lines.delete(line.name);
      const spares = this.#spares[this.#level] as Line<T>[];
      if (spares.length < SPARE_LINES_MAX) spares.push(line);
    }
    if (this.length === 0) for (const each of this.#express) each.credit = CREDIT_MAX;
    return item;
  }

  *[Symbol.iterator](): Generator<T, void> {
    for (const { items } of this.#lines.values()) yield* items;
  }

  /**
   * Moves lines out of the express queues that they may no longer use. The result is the first line of the first
   * nonempty one.
   */
  #next(): Line<T> {
    for (let at = 0; at < this.#express.length; at++) {
      const { lines, costMax, credit } = this.#express[at] as ExpressQueue<T>;
      for (let line = lines.peek(); line !== undefined; line = lines.peek()) {
        if (this.#lines.size === 1) return line;
        const hasCredit = credit > 0 || lines.length === this.#lines.size;
        const cost = line.spent + this.#costOf(frontOf(line).peek() as T);
        if (hasCredit && cost <= costMax) return line;
        lines.shift();
        const behind = this.#express[at + 1];
        if (behind === undefined) this.#rotation.push(line.name, line);
        else behind.lines.push(line);
      }
    }
    return this.#rotation.peek() as Line<T>;
  }

  /**
   * Charges the express queue of the next line if it passes others, and credits those before it. Returns that queue.
   */
  #settleCredit(cost: number): ExpressQueue<T> | undefined {
    for (const queue of this.#express) {
      if (queue.lines.length === 0) {
        queue.credit = Math.min(CREDIT_MAX, queue.credit + CREDIT_PER_QUANTUM * cost);
        continue;
      }
      if (queue.lines.length < this.#lines.size) queue.credit -= cost;
      return queue;
    }
    return undefined;
  }

  #open(name: string): Line<T> {
    const below = this.#level + 1;
    const line = this.#spares[this.#level]?.pop() ?? {
      name,
      items: below < SENDER_LEVELS ? new Branch(below, this.#costOf, this.#spares) : new Deque<T>(),
      spent: 0,
    };
    line.name = name;
    line.spent = 0;
    this.#lines.set(name, line);
    this.#express[0]?.lines.push(line);
    return line;
  }
}

function frontOf<T>({ items }: Line<T>): Deque<T> {
  return items instanceof Branch ? items.front() : items;
}
