import { isTransientProducer, TRANSIENT_PRODUCER_ID_MIN } from "#base";
import * as limits from "../limits.ts";
import { PRODUCER_EPOCH_MAX, uniqueName } from "./codec.ts";
import type { Producer, ProducerBatch, ProducerCreated } from "./codec.ts";
import { ProducerShares } from "./shares.ts";

/** Ids grow with time as well as with the index, so a restored log does not assign one again. */
const IDS_PER_MS = 64;

/** The last entry of a transient producer. Its time is unknown for a restored producer without batches. */
export interface TransientUse {
  readonly lastIndex: number;
  readonly usedAtMs: number | undefined;
}

/**
 * Keeps the transient producers of a `ProducerTable` from evicting the others.
 *
 * The table's eviction rule must match that of released servers, or the replicas of a mixed cluster would diverge. So
 * the leader chooses entries that all releases apply alike: a new producer replaces the one with its id, and the one
 * with its stored name.
 */
export class TransientProducers {
  readonly #table: ReadonlyMap<number, Producer>;
  readonly #producersMax: number;
  /** With a share of 0, the owner with the most producers always loses a producer first. */
  readonly #shares = new ProducerShares(0);
  #count = 0;
  /** The time of each producer's last entry. If it is unknown, `create` takes the time of its first call. */
  readonly #usedAtMs = new Map<number, number>();
  #firstCreateAtMs: number | undefined;

  constructor(table: ReadonlyMap<number, Producer>, producersMax: number) {
    this.#table = table;
    this.#producersMax = producersMax;
  }

  get count(): number {
    return this.#count;
  }

  /** The least recently used first. */
  *uses(): Generator<TransientUse, void> {
    for (const { id, lastIndex } of this.#table.values()) {
      if (isTransientProducer(id)) yield { lastIndex, usedAtMs: this.#usedAtMs.get(id) };
    }
  }

  /** Restores the time of a producer's last entry, if that entry has this batch. */
  restoreUse(id: number, batch: ProducerBatch | undefined): void {
    const producer = this.#table.get(id);
    if (producer === undefined || !isReplaceable(producer)) return;
    if (batch?.index === producer.lastIndex) this.#usedAtMs.set(id, batch.appendedAt);
  }

  add(producer: Producer, atMs: number | undefined): void {
    if (!isReplaceable(producer)) return;
    this.#shares.add(producer);
    if (atMs !== undefined) this.#usedAtMs.set(producer.id, atMs);
    this.#count += 1;
  }

  remove(producer: Producer): void {
    if (!isReplaceable(producer)) return;
    this.#shares.remove(producer);
    this.#usedAtMs.delete(producer.id);
    this.#count -= 1;
  }

  used(producer: Producer, atMs: number): void {
    if (!isReplaceable(producer)) return;
    this.#shares.used(producer);
    this.#usedAtMs.set(producer.id, atMs);
  }

  clear(): void {
    this.#shares.clear();
    this.#usedAtMs.clear();
    this.#firstCreateAtMs = undefined;
    this.#count = 0;
  }

  /**
   * The payload of the entry at `index` that creates a transient producer. Reusing an id also reuses
   * its rows in `ProducerPartitions`, which is filled to `rowsRatio`.
   */
  create(
    owner: string,
    index: number,
    appendedAt: number,
    idOffset: number,
    rowsRatio: number,
  ): ProducerCreated {
    const name = uniqueName(owner, index);
    const ratio = this.#isFull
      ? limits.transientProducersRatioMin
      : limits.transientProducersRatioMax;
    this.#firstCreateAtMs ??= appendedAt;
    let replaced: Producer | undefined;
    if (this.#count >= ratio * this.#producersMax) replaced = this.#shares.firstAboveShare();
    else if (rowsRatio >= limits.transientReuseRatio) replaced = this.#firstIdle(appendedAt);
    if (replaced !== undefined) return { id: replaced.id, epoch: replaced.epoch + 1, name };
    let id = TRANSIENT_PRODUCER_ID_MIN + Math.floor(appendedAt) * IDS_PER_MS + index + idOffset;
    while (this.#table.has(id)) id += 1;
    return { id, epoch: 0, name };
  }

  /** If the table is full: the payload of an entry that replaces two transient producers by an unused one. */
  freeCapacity(): ProducerCreated | undefined {
    const countMin = limits.transientProducersRatioMin * this.#producersMax;
    if (!this.#isFull || this.#count - 1 < countMin) return undefined;
    const first = this.#shares.firstAboveShare();
    const second = first && this.#shares.firstBeside(first);
    return first && second && { id: first.id, epoch: first.epoch + 1, name: second.name };
  }

  /** The next producer to replace, if it is idle. Its client would register again before its next append anyway. */
  #firstIdle(nowMs: number): Producer | undefined {
    const first = this.#shares.firstAboveShare();
    if (first === undefined) return undefined;
    const usedAtMs = this.#usedAtMs.get(first.id) ?? this.#firstCreateAtMs ?? nowMs;
    return nowMs - usedAtMs >= limits.producerPartitionKeptMs ? first : undefined;
  }

  get #isFull(): boolean {
    return this.#table.size >= this.#producersMax;
  }
}

/** A producer that has used all epochs is evicted like any other. */
function isReplaceable({ id, epoch }: Producer): boolean {
  return isTransientProducer(id) && epoch < PRODUCER_EPOCH_MAX;
}
