import { Shares, shareRatio } from "#base";
import type { ProducerIdentity } from "#base";
import * as limits from "../limits.ts";

/**
 * Limits the space that transient producers use in `ProducerPartitions`, both per subject and per producer. A limit per
 * subject is not enough, because all unauthenticated clients are one subject. Only the leader enforces this share, when
 * it accepts or rejects a batch.
 */
export class TransientShares {
  readonly #byOwner: Shares;
  /**
   * The bytes used by each producer id in its latest epoch. Transient ids are reassigned by bumping the epoch, so rows
   * of earlier epochs were written by other clients and are not charged to this producer.
   */
  readonly #byProducer = new Map<number, { readonly epoch: number; bytes: number }>();

  constructor(bytesMax: number) {
    this.#byOwner = new Shares(bytesMax, limits.transientShareOfFree);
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

  /** Whether both the producer and its owner are below their limits, so the producer may use more table space. */
  admits({ id, epoch }: ProducerIdentity, owner: string): boolean {
    const { max, total } = this.#byOwner;
    const usage = this.#byProducer.get(id);
    const bytes = usage?.epoch === epoch ? usage.bytes : 0;
    const ownRatio = shareRatio(bytes, max - total + bytes, limits.transientShareOfFree);
    return ownRatio < 1 && this.#byOwner.ratioOf(owner) < 1;
  }

  /** Adds a row's size to the usage of its producer and owner. Pass negative `bytes` to subtract the row again. */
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
