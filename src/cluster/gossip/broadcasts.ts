/**
 * Messages that are disseminated by gossip. Each is sent with a limited number of packets, enough
 * to reach all members with high probability (SWIM, section 4.1).
 */

import { firstIndexWhere } from "#base";

export interface Broadcast {
  readonly bytes: Uint8Array;
  /** The name of the member that the message is about. A newer broadcast about the same member replaces this one. */
  readonly subject?: string;
  /** Called when the broadcast was sent often enough, replaced or dropped. */
  readonly onFinished?: (() => void) | undefined;
}

interface Queued {
  readonly broadcast: Broadcast;
  readonly order: number;
  transmits: number;
}

/**
 * Returns how many times each broadcast is sent. memberlist's formula is `multiplier * ceil(log10(members + 1))`. With
 * fewer than ten members, that gives only four transmissions, and a member occasionally misses the broadcast. So the
 * count is raised to twice the number of members, or to `3 * multiplier` if that is less.
 */
export function transmitsMax(multiplier: number, membersCount: number): number {
  const memberlists = multiplier * Math.ceil(Math.log10(membersCount + 1));
  return Math.max(memberlists, Math.min(2 * membersCount, 3 * multiplier));
}

/** The order of the queue: fewest transmits first, then longest, then newest. */
function isBefore(a: Queued, b: Queued): boolean {
  if (a.transmits !== b.transmits) return a.transmits < b.transmits;
  const long = a.broadcast.bytes.length;
  const short = b.broadcast.bytes.length;
  return long === short ? a.order > b.order : long > short;
}

export class BroadcastQueue {
  readonly #queue: Queued[] = [];
  readonly #subjects = new Map<string, Queued>();
  #order = 0;

  get length(): number {
    return this.#queue.length;
  }

  has(subject: string): boolean {
    return this.#subjects.has(subject);
  }

  /**
   * Queues a broadcast. If the queue then exceeds `lengthMax`, drops the broadcast that has been sent most often, and
   * returns false.
   */
  add(broadcast: Broadcast, lengthMax: number): boolean {
    const { subject } = broadcast;
    const replaced = subject === undefined ? undefined : this.#subjects.get(subject);
    if (replaced !== undefined) this.#finish(replaced);
    const queued: Queued = { broadcast, order: this.#order++, transmits: 0 };
    if (subject !== undefined) this.#subjects.set(subject, queued);
    this.#insert(queued);
    if (this.#queue.length <= lengthMax) return true;
    this.#finish(this.#queue.at(-1) as Queued);
    return false;
  }

  /**
   * Takes the messages for one packet, up to `bytesMax` in total. Each message counts as its length plus
   * `overheadBytes`.
   */
  take(bytesMax: number, overheadBytes: number, transmitsLimit: number): Uint8Array[] {
    const taken: Queued[] = [];
    let left = bytesMax;
    for (let at = 0; at < this.#queue.length && left > overheadBytes;) {
      const queued = this.#queue[at] as Queued;
      const bytes = queued.broadcast.bytes.length + overheadBytes;
      if (bytes > left) {
        at += 1;
        continue;
      }
      left -= bytes;
      this.#queue.splice(at, 1);
      taken.push(queued);
    }
    for (const queued of taken) {
      queued.transmits += 1;
      if (queued.transmits < transmitsLimit) this.#insert(queued);
      else this.#forget(queued);
    }
    return taken.map(({ broadcast }) => broadcast.bytes);
  }

  #insert(queued: Queued): void {
    this.#queue.splice(this.#positionOf(queued), 0, queued);
  }

  /** The position of a broadcast in the queue, or its insertion point. No two broadcasts compare as equal. */
  #positionOf(queued: Queued): number {
    const queue = this.#queue;
    return firstIndexWhere(queue.length, (at) => !isBefore(queue[at] as Queued, queued));
  }

  #finish(queued: Queued): void {
    const position = this.#positionOf(queued);
    // The broadcast may be missing from the queue, because `take` removes broadcasts while it fills a packet.
    if (this.#queue[position] === queued) this.#queue.splice(position, 1);
    this.#forget(queued);
  }

  #forget({ broadcast }: Queued): void {
    if (broadcast.subject !== undefined) this.#subjects.delete(broadcast.subject);
    broadcast.onFinished?.();
  }
}
