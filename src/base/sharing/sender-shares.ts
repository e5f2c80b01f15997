import { shareOfFree, siblingShareOfFree } from "../limits.ts";
import { nameAt, type Sender, SENDER_LEVELS } from "./sender.ts";

/** The usage of all senders together, or of one principal, client id or connection. */
interface Usage {
  amount: number;
  children: Map<string, Usage> | undefined;
}

const UNUSED: Readonly<Usage> = { amount: 0, children: undefined };

/**
 * Like `Shares`, but applies the rule of `shareRatio` at three levels: a principal leaves part of the resource to other
 * principals, a client id leaves part of its principal's share to other ids, and a connection leaves part of its id's
 * share to other connections. A greedy client is therefore stopped first, even if all clients are anonymous.
 */
export class SenderShares {
  readonly max: number;
  readonly #all: Usage = { amount: 0, children: undefined };

  constructor(max: number) {
    this.max = max;
  }

  get total(): number {
    return this.#all.amount;
  }

  /** The amount that the sender's connection uses. */
  of(sender: Sender): number {
    let usage = this.#all;
    for (let level = 0; level < SENDER_LEVELS; level++) usage = childOf(usage, sender, level);
    return usage.amount;
  }

  /** How much more the sender's connection may use. Negative if it is over its share. */
  roomFor(sender: Sender): number {
    let usage = this.#all;
    let room = this.max - usage.amount;
    for (let level = 0; level < SENDER_LEVELS; level++) {
      usage = childOf(usage, sender, level);
      room = (room + usage.amount) * fractionAt(sender, level) - usage.amount;
    }
    return room;
  }

  /** Pass a negative amount to release it. The sender's names must not have changed since it was added. */
  add(sender: Sender, amount: number): void {
    let usage = this.#all;
    usage.amount += amount;
    for (let level = 0; level < SENDER_LEVELS; level++) {
      const name = nameAt(sender, level);
      const children = (usage.children ??= new Map<string, Usage>());
      let child = children.get(name);
      if (child === undefined) children.set(name, (child = { amount: 0, children: undefined }));
      child.amount += amount;
      if (child.amount === 0) {
        children.delete(name);
        return;
      }
      usage = child;
    }
  }
}

function childOf({ children }: Usage, sender: Sender, level: number): Usage {
  return children?.get(nameAt(sender, level)) ?? UNUSED;
}

/** The fraction that a sender may use of what its siblings at a level leave free. */
function fractionAt({ subject }: Sender, level: number): number {
  if (level > 0) return siblingShareOfFree / (siblingShareOfFree + 1);
  return subject === "" ? 1 : shareOfFree / (shareOfFree + 1);
}
