import { Quota, shareRatio } from "#base";
import type { ProducerIdentity } from "#base";
import * as limits from "../limits.ts";

/**
 * Divides the capacity for the rows of transient producers. Each subject has a share, and so has each producer, because
 * unauthenticated clients are all one subject. Only the leader's decisions use this quota.
 */
export class TransientQuota {
  readonly #byOwner: Quota;
  /** Counts only the latest epoch of an id, because earlier ones were other clients. */
  readonly #byProducer = new Map<number, { readonly epoch: number; bytes: number }>();

  constructor(bytesMax: number) {
    this.#byOwner = new Quota(bytesMax, limits.transientShareOfFree);
  }

  get usedRatio(): number {
    return this.#byOwner.total / this.#byOwner.max;
  }

  largestOwner(): string | undefined {
    return this.#byOwner.largest;
  }

  ratioOf(owner: string): number {
    return this.#byOwner.of(owner) / this.#byOwner.max;
  }

  /** Whether the rows of a producer may grow. */
  admits({ id, epoch }: ProducerIdentity, owner: string): boolean {
    const { max, total } = this.#byOwner;
    const usage = this.#byProducer.get(id);
    const bytes = usage?.epoch === epoch ? usage.bytes : 0;
    const ownRatio = shareRatio(bytes, max - total + bytes, limits.transientShareOfFree);
    return ownRatio < 1 && this.#byOwner.ratioOf(owner) < 1;
  }

  /** Counts a row, or releases it with negative `bytes`. */
  count({ id, epoch }: ProducerIdentity, owner: string, bytes: number): void {
    this.#byOwner.add(owner, bytes);
    const usage = this.#byProducer.get(id);
    if (usage?.epoch === epoch) {
      usage.bytes += bytes;
      if (usage.bytes <= 0) this.#byProducer.delete(id);
    } else if (bytes > 0) {
      this.#byProducer.set(id, { epoch, bytes });
    }
  }

  clear(): void {
    this.#byOwner.clear();
    this.#byProducer.clear();
  }
}
