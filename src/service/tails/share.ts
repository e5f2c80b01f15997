import { ProglogError, Semaphore } from "../../base/index.ts";
import type { Clock } from "../../base/index.ts";
import * as limits from "../limits.ts";
import { LinkedList } from "../linked-list.ts";
import { processMeter } from "../memory/meter.ts";
import { LargeBatches } from "./large-batches.ts";
import { KeptPages } from "./page.ts";
import { Slots } from "./slots.ts";
import type { TailEntry } from "./stream.ts";

/** The readers of one partition. */
export interface TailGroup {
  /** Ends all entries that wait for new records with this error. */
  endWaiting(error: ProglogError): void;
  /** Ends all its entries that are not ready with this error. */
  end(error: ProglogError): void;
}

/**
 * What the readers of all partitions share: the turns of the event loop, the memory for pages and
 * large batches, and the number of reads from the disk.
 */
export class TailShare {
  readonly clock: Clock;
  /** Limits the reads of calls that request a single record. */
  readonly recordReads: Semaphore = new Semaphore(limits.recordReadsMax);
  readonly reads: Slots = new Slots(limits.tailReadsMax);
  readonly pages: KeptPages = new KeptPages();
  readonly large: LargeBatches;
  /** The partitions with readers. */
  readonly groups: Set<TailGroup> = new Set<TailGroup>();
  readonly #runSoon: (task: () => void) => void;
  readonly #ready = new LinkedList<TailEntry>();
  #count = 0;
  #scheduled = false;
  #turnEndsAt = 0;
  #closed: ProglogError | undefined;

  constructor(clock: Clock, schedule: (task: () => void) => void) {
    this.clock = clock;
    this.large = new LargeBatches(clock, processMeter());
    this.#runSoon = schedule;
  }

  /** The number of streams and calls that are served. */
  get count(): number {
    return this.#count;
  }

  /** Counts a new entry. Throws `RESOURCE_EXHAUSTED`, or after `close` the error that it got. */
  admit(): void {
    if (this.#closed !== undefined) throw this.#closed;
    if (this.#count >= limits.tailWaitersMax) {
      throw new ProglogError(
        "RESOURCE_EXHAUSTED",
        "too many streams follow the log: retry later or on another server",
      );
    }
    this.#count += 1;
  }

  leave(): void {
    this.#count -= 1;
  }

  ready(entry: TailEntry): void {
    this.#ready.push(entry);
    this.#schedule();
  }

  readyAll(entries: LinkedList<TailEntry>): void {
    this.#ready.takeAll(entries);
    this.#schedule();
  }

  turnIsOver(): boolean {
    return this.clock.monotonic() >= this.#turnEndsAt;
  }

  close(error: ProglogError): void {
    if (this.#closed !== undefined) return;
    this.#closed = error;
    for (const group of [...this.groups]) group.end(error);
    for (let entry = this.#ready.shift(); entry !== undefined; entry = this.#ready.shift()) {
      entry.fail(error);
    }
  }

  #schedule(): void {
    if (this.#scheduled || this.#ready.empty) return;
    this.#scheduled = true;
    this.#runSoon(() => {
      this.#scheduled = false;
      this.#run();
    });
  }

  #run(): void {
    this.#turnEndsAt = this.clock.monotonic() + limits.tailTurnMs;
    do {
      const entry = this.#ready.shift();
      if (entry === undefined) return;
      entry.turn();
    } while (!this.turnIsOver());
    this.#schedule();
  }
}
