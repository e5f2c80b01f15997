import { reserveShareOfFree, shareOfFree, siblingShareOfFree } from "../limits.ts";
import { isSameClient, nameAt, principalOf, SENDER_LEVELS } from "./sender.ts";
import type { Sender, Sharer } from "./sender.ts";
import { largestUser } from "./usage-by-subject.ts";

/**
 * The fraction of its fair share of a resource that a subject (client identity) uses. Above 1, it exceeds its share.
 *
 * `capacity` is the amount not used by other subjects. A subject may use up to `part` times the amount that remains
 * free, so its share is exhausted when `used = part × (capacity − used)`. The heaviest user is therefore rejected
 * first, and some capacity always remains for other subjects. Network switches share buffers by this rule: Choudhury
 * and Hahne, "Dynamic queue length thresholds", 1998.
 */
export function shareRatio(used: number, capacity: number, part: number): number {
  return capacity <= 0 ? Infinity : (used * (1 + part)) / (capacity * part);
}

/**
 * The fraction of its fair share that `subject` uses; see `shareRatio`. `used` is this subject's usage, `total` is the
 * usage of all subjects including this one, and `max` is the size of the resource.
 */
export function usedRatio(
  subject: string,
  used: number,
  max: number,
  total: number,
  part: number = shareOfFree,
): number {
  // Without authentication there is no other principal, so anonymous clients may use the full capacity.
  return subject === "" ? total / max : shareRatio(used, max - (total - used), part);
}

export interface SharesOptions {
  /** Limits the share of each principal, and that of all anonymous clients together. */
  readonly principalMax?: number;
  /**
   * Whether `max` must never be exceeded. There is then no reserve: the room for a principal's other clients is part of
   * its share, so a lone client gets less than that share.
   */
  readonly isStrict?: boolean;
}

/** The usage of a principal, a client id or a connection. */
interface Usage {
  subject: string;
  /** The names of the only sender, while there are no `children`. Most principals and client ids have just one. */
  clientId: string;
  connection: string;
  amount: number;
  /** The part of a principal's amount that is in its reserve. */
  reserved: number;
  children: Map<string, Usage> | undefined;
}

/** The most unused `Usage` objects that are kept for reuse, so that a short call allocates none. */
const SPARES_MAX = 64;

/** The most that all clients together can use of `Shares` with this `max`, including the reserves. */
export function withReserves(max: number): number {
  return max * (1 + 1 / reserveShareOfFree) ** (SENDER_LEVELS - 1);
}

/**
 * Tracks the usage of a limited resource, and applies the rule of `shareRatio` at three levels: a principal leaves room
 * for other principals, a client id for its principal's other ids, and a connection for its id's other connections. A
 * greedy client is therefore stopped first, even if all clients are anonymous.
 *
 * A lone client may use its principal's whole share. The room that it leaves for the principal's other clients is a
 * *reserve* on top of that share. Other principals are not charged for a reserve, so inventing client ids or opening
 * connections takes nothing from them.
 */
export class Shares {
  readonly max: number;
  readonly #part: number;
  readonly #principalMax: number;
  readonly #isStrict: boolean;
  readonly #principals = new Map<string, Usage>();
  readonly #spares: Usage[] = [];
  #total = 0;
  #reserved = 0;

  /**
   * `part` limits each principal to `part` times the capacity that remains free. For example, if `part` is 3, a single
   * principal can use 3/4 of `max`, which leaves 1/4 free.
   */
  constructor(max: number, part: number = shareOfFree, options: SharesOptions = {}) {
    this.max = max;
    this.#part = part;
    this.#principalMax = options.principalMax ?? Infinity;
    this.#isStrict = options.isStrict ?? false;
  }

  get total(): number {
    return this.#total;
  }

  /** The unused part of `max`, of which the reserves take nothing. */
  get free(): number {
    return this.max - this.#total + this.#reserved;
  }

  /** The principal with the highest usage. Takes time linear in the number of principals. */
  get largest(): string | undefined {
    return largestUser(this.#principals, ({ amount }) => amount);
  }

  /** The usage of a sender's connection or, for a name, of the whole principal. */
  of(sharer: Sharer): number {
    let usage = this.#principals.get(principalOf(sharer));
    if (typeof sharer !== "string") {
      for (let level = 1; level < SENDER_LEVELS; level++) usage = childOf(usage, sharer, level);
    }
    return usage?.amount ?? 0;
  }

  /** The fraction of its share that a principal would use after acquiring `more`. */
  ratioOf(subject: string, more = 0): number {
    const usage = this.#principals.get(subject);
    const used = (usage?.amount ?? 0) + more;
    const ratio = usedRatio(subject, used, this.max, this.#usedByOthers(usage) + used, this.#part);
    return Math.max(ratio, used / this.#principalMax);
  }

  admits(sharer: Sharer, more: number): boolean {
    if (typeof sharer === "string") return this.ratioOf(sharer, more) <= 1;
    if (!this.#isStrict && this.ratioOf(sharer.subject, more) <= 1) return true;
    return more <= this.roomFor(sharer);
  }

  /** How much more the sender's connection may use. Negative if it is over its share. */
  roomFor(sender: Sender): number {
    let usage = this.#principals.get(sender.subject);
    const share = this.#shareOf(sender.subject, usage);
    const part = this.#isStrict ? siblingShareOfFree : reserveShareOfFree;
    let room = (this.#isStrict ? share : withReserves(share)) - (usage?.amount ?? 0);
    for (let level = 1; level < SENDER_LEVELS; level++) {
      usage = childOf(usage, sender, level);
      const amount = usage?.amount ?? 0;
      room = ((room + amount) * part) / (part + 1) - amount;
    }
    return room;
  }

  /** Pass a negative amount to release it. A sender's names must not have changed since it was added. */
  add(sharer: Sharer, amount: number): void {
    if (amount === 0) return;
    this.#total += amount;
    let siblings: Map<string, Usage> | undefined = this.#principals;
    for (let level = 0; siblings !== undefined; level++) {
      const name = nameAt(sharer, level);
      const usage: Usage = siblings.get(name) ?? this.#open(siblings, sharer, level);
      if (!hasChildren(usage) && !isSameClient(usage, sharer)) {
        usage.children ??= new Map();
        this.#open(usage.children, usage, level + 1).amount = usage.amount;
      }
      usage.amount += amount;
      const children: Usage["children"] = hasChildren(usage) ? usage.children : undefined;
      if (level === 0 && children !== undefined && !this.#isStrict) this.#reserve(usage, amount);
      if (usage.amount === 0) {
        siblings.delete(name);
        if (this.#spares.length < SPARES_MAX) this.#spares.push(usage);
      }
      siblings = children;
    }
  }

  clear(): void {
    this.#principals.clear();
    this.#total = 0;
    this.#reserved = 0;
  }

  #usedByOthers(usage: Usage | undefined): number {
    return this.#total - this.#reserved - (usage === undefined ? 0 : usage.amount - usage.reserved);
  }

  #shareOf(subject: string, usage: Usage | undefined): number {
    const capacity = this.max - this.#usedByOthers(usage);
    const share = subject === "" ? capacity : (capacity * this.#part) / (this.#part + 1);
    return Math.min(share, this.#principalMax);
  }

  /** Accounts for a principal's usage having changed by `amount`. The reserve is used last, and released first. */
  #reserve(usage: Usage, amount: number): void {
    let change = Math.max(amount, -usage.reserved);
    if (amount > 0) {
      const excess = usage.amount - usage.reserved - this.#shareOf(usage.subject, usage);
      change = Math.max(0, Math.min(amount, Math.ceil(excess)));
    }
    usage.reserved += change;
    this.#reserved += change;
  }

  #open(siblings: Map<string, Usage>, sharer: Sharer, level: number): Usage {
    const usage = this.#spares.pop() ?? {
      subject: "",
      clientId: "",
      connection: "",
      amount: 0,
      reserved: 0,
      children: undefined,
    };
    usage.subject = nameAt(sharer, 0);
    usage.clientId = nameAt(sharer, 1);
    usage.connection = nameAt(sharer, 2);
    siblings.set(nameAt(sharer, level), usage);
    return usage;
  }
}

function hasChildren({ children }: Usage): boolean {
  return children !== undefined && children.size > 0;
}

/** A usage without children is also that of its only client id and connection. */
function childOf(parent: Usage | undefined, sender: Sender, level: number): Usage | undefined {
  if (parent === undefined) return undefined;
  const name = nameAt(sender, level);
  if (hasChildren(parent)) return parent.children?.get(name);
  return nameAt(parent, level) === name ? parent : undefined;
}
