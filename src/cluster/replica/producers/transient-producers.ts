import { isTransientProducer, TRANSIENT_PRODUCER_ID_MIN } from "#base";
import * as limits from "../limits.ts";
import { PRODUCER_EPOCH_MAX, uniqueName } from "./codec.ts";
import type { Producer, ProducerCreated } from "./codec.ts";
import { ProducerShares } from "./shares.ts";

/** Ids grow with time as well as with the index, so a restored log does not assign one again. */
const IDS_PER_MS = 64;

/**
 * Keeps the transient producers of a `ProducerTable` from evicting the others.
 *
 * The table's eviction rule must stay that of released servers, or the replicas of a mixed cluster would
 * differ. So the leader chooses entries that all releases apply alike: a new producer replaces the one
 * with its id, and the one with its stored name.
 */
export class TransientProducers {
  readonly #table: ReadonlyMap<number, Producer>;
  readonly #producersMax: number;
  /** With the share 0, the owner that has the most always loses one first. */
  readonly #shares = new ProducerShares(0);
  #count = 0;

  constructor(table: ReadonlyMap<number, Producer>, producersMax: number) {
    this.#table = table;
    this.#producersMax = producersMax;
  }

  add(producer: Producer): void {
    if (!isReplaceable(producer)) return;
    this.#shares.add(producer);
    this.#count += 1;
  }

  remove(producer: Producer): void {
    if (!isReplaceable(producer)) return;
    this.#shares.remove(producer);
    this.#count -= 1;
  }

  used(producer: Producer): void {
    if (isReplaceable(producer)) this.#shares.used(producer);
  }

  clear(): void {
    this.#shares.clear();
    this.#count = 0;
  }

  /**
   * The payload of the entry at `index` that creates a transient producer. Reusing an id also reuses
   * its rows in `ProducerPartitions`.
   */
  create(owner: string, index: number, appendedAt: number, idOffset: number): ProducerCreated {
    const name = uniqueName(owner, index);
    const ratio = this.#isFull
      ? limits.transientProducersRatioMin
      : limits.transientProducersRatioMax;
    const replaced =
      this.#count >= ratio * this.#producersMax ? this.#shares.firstAboveShare() : undefined;
    if (replaced !== undefined) return { id: replaced.id, epoch: replaced.epoch + 1, name };
    let id = TRANSIENT_PRODUCER_ID_MIN + Math.floor(appendedAt) * IDS_PER_MS + index + idOffset;
    while (this.#table.has(id)) id += 1;
    return { id, epoch: 0, name };
  }

  /** If the table is full: the payload of an entry that replaces two transient producers by an unused one. */
  makeRoom(): ProducerCreated | undefined {
    const countMin = limits.transientProducersRatioMin * this.#producersMax;
    if (!this.#isFull || this.#count - 1 < countMin) return undefined;
    const first = this.#shares.firstAboveShare();
    const second = first && this.#shares.firstBeside(first);
    return first && second && { id: first.id, epoch: first.epoch + 1, name: second.name };
  }

  get #isFull(): boolean {
    return this.#table.size >= this.#producersMax;
  }
}

/** A producer that has used all epochs expires like any other. */
function isReplaceable({ id, epoch }: Producer): boolean {
  return isTransientProducer(id) && epoch < PRODUCER_EPOCH_MAX;
}
