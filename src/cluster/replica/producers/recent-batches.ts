import { largestUser, UsageBySubject } from "#base";

/**
 * A subject's rows may grow while they take at most this fraction of the capacity that other subjects do not use. So
 * the largest subject reaches its limit first, and some space always remains for smaller ones. This is the dynamic
 * threshold scheme of Choudhury and Hahne, 1998.
 */
const GROWS_UP_TO = 7 / 8;
/**
 * The fraction used instead of `GROWS_UP_TO` while all producers belong to one client. The remaining 128 KiB of the
 * table stay free, so that a second client can start producing.
 */
const GROWS_ALONE_UP_TO = 79 / 80;
/**
 * The threshold at which a client must give table space back, as a fraction of the capacity that other clients do not
 * use. `GROWS_UP_TO` only stops growth, so a client that keeps writing to its existing rows would never free any space.
 *
 * If the client with the highest usage exceeds this threshold, the leader pauses that client's newest producers by
 * rejecting their batches. Their rows then age, and stop counting toward the client's usage.
 */
const KEEPS_UP_TO = 15 / 16;
/** Choosing the producers to pause requires a sort, so the choice is cached for this long. */
const PAUSE_CHOSEN_MS = 1_000;

interface Usage {
  bytes: number;
  readonly bytesByProducer: Map<number, number>;
}

/** A request for space in `ProducerPartitions` to store the metadata of one more batch. */
export interface CapacityRequest {
  readonly owner: string;
  readonly producerId: number;
  /** How many bytes the batch adds to the recent rows. */
  readonly bytes: number;
  /** True if all producers belong to `owner`. */
  readonly isAlone: boolean;
  readonly nowMs: number;
}

/**
 * Divides the capacity of `ProducerPartitions` among subjects. Only *recent* rows count: those written within the last
 * `producerPartitionKeptMs`, whose clients may still retry a batch. The table evicts its oldest rows first, so no
 * recent row is evicted as long as all recent rows fit.
 *
 * Only the leader uses these counts, to accept or reject batches. They do not affect how entries are applied, so the
 * table is identical on all replicas.
 */
export class RecentBatches {
  readonly #capacityBytes: number;
  readonly #byOwner = new Map<string, Usage>();
  #bytes = 0;
  /** The table space reserved for batches that the leader has accepted but not yet appended, in bytes. */
  readonly #reserved = new UsageBySubject();
  #pause: { readonly owner: string; readonly fromId: number } | undefined;
  #pauseChosenAtMs = -Infinity;

  constructor(capacityBytes: number) {
    this.#capacityBytes = capacityBytes;
  }

  get usedRatio(): number {
    return this.#bytes / this.#capacityBytes;
  }

  /** Whether the recent rows can grow by `bytes` in total without any subject reaching its limit. */
  hasCapacityForAll(bytes: number): boolean {
    return this.#bytes + this.#reserved.total + bytes <= this.#capacityBytes * GROWS_UP_TO;
  }

  ratioOf(owner: string): number {
    return (this.#byOwner.get(owner)?.bytes ?? 0) / this.#capacityBytes;
  }

  /** Whether a subject uses at least half of the capacity that other subjects leave free. */
  hasUsedHalf(owner: string): boolean {
    return this.ratioOf(owner) >= 1 - this.usedRatio;
  }

  largestOwner(): string | undefined {
    return largestUser(this.#byOwner, ({ bytes }) => bytes);
  }

  /** Adds a row's size to the usage of its owner and producer. Pass negative `bytes` once the row is not recent. */
  count(owner: string, producerId: number, bytes: number): void {
    let usage = this.#byOwner.get(owner);
    if (usage === undefined) {
      usage = { bytes: 0, bytesByProducer: new Map() };
      this.#byOwner.set(owner, usage);
    }
    this.#bytes += bytes;
    usage.bytes += bytes;
    const own = (usage.bytesByProducer.get(producerId) ?? 0) + bytes;
    if (own > 0) usage.bytesByProducer.set(producerId, own);
    else usage.bytesByProducer.delete(producerId);
    if (usage.bytes === 0) this.#byOwner.delete(owner);
  }

  /** Reserves table space for a batch until `releaseAll` is called. Returns false if the batch must be rejected. */
  reserve({ owner, producerId, bytes, isAlone, nowMs }: CapacityRequest): boolean {
    if (!isAlone && this.#isPaused(owner, producerId, nowMs)) return false;
    if (bytes <= 0) return true;
    const own = (this.#byOwner.get(owner)?.bytes ?? 0) + this.#reserved.of(owner);
    const free = this.#capacityBytes - this.#bytes - this.#reserved.total;
    if (bytes > free || own > (own + free) * (isAlone ? GROWS_ALONE_UP_TO : GROWS_UP_TO)) {
      return false;
    }
    this.#reserved.add(owner, bytes);
    return true;
  }

  releaseAll(): void {
    this.#reserved.clear();
  }

  #isPaused(owner: string, producerId: number, nowMs: number): boolean {
    if (Math.abs(nowMs - this.#pauseChosenAtMs) >= PAUSE_CHOSEN_MS) {
      this.#pauseChosenAtMs = nowMs;
      this.#choosePause();
    }
    return this.#pause?.owner === owner && producerId >= this.#pause.fromId;
  }

  #choosePause(): void {
    this.#pause = undefined;
    const owner = this.largestOwner();
    const usage = owner === undefined ? undefined : this.#byOwner.get(owner);
    if (owner === undefined || usage === undefined) return;
    let excess = usage.bytes - (this.#capacityBytes - this.#bytes + usage.bytes) * KEEPS_UP_TO;
    if (excess <= 0) return;
    for (const [id, bytes] of [...usage.bytesByProducer].sort(([a], [b]) => b - a)) {
      this.#pause = { owner, fromId: id };
      excess -= bytes;
      if (excess <= 0) return;
    }
  }
}
