/**
 * Counts a topic's delayed records, without its schedules. The timetables have the exact count if they are complete.
 * They share their memory with other topics, however, so a count of up to `exactCountMax` may need a scan.
 */
import { getU32, throwIfAborted } from "#base";
import type { Semaphore } from "#base";
import * as limits from "../limits.ts";
import type { Listing } from "./listing.ts";
import type { PendingLog } from "./pending-log.ts";

/** The result of a scan. It is valid until the partition's next write or erasure. */
interface Scanned {
  readonly count: number;
  readonly end: number;
  readonly lastErasure: number | undefined;
}

export class DelayCounter {
  readonly #log: PendingLog;
  readonly #listing: Listing;
  readonly #scans: Semaphore;
  readonly #owner: string;
  #scanned: Scanned | undefined;

  /** `scans` limits the scans of all topics. */
  constructor(log: PendingLog, listing: Listing, scans: Semaphore, owner: string) {
    this.#log = log;
    this.#listing = listing;
    this.#scans = scans;
    this.#owner = owner;
  }

  /** Returns a function that gives the count. Call it while no entry is in flight. */
  async prepare(signal: AbortSignal | undefined): Promise<() => number> {
    await this.#listing.prepare(signal);
    const { highWatermark: end, lastErasure } = this.#log.reader;
    const isNeeded = (): boolean =>
      !this.#isIndexed &&
      this.#indexed < limits.exactCountMax &&
      ((this.#scanned?.end ?? -1) < end || this.#scanned?.lastErasure !== lastErasure);
    const scan = async (): Promise<void> => {
      throwIfAborted(signal);
      if (isNeeded()) this.#scanned = await this.#scan();
    };
    if (isNeeded()) await this.#scans.run(scan, this.#owner);
    const scanned = this.#scanned;
    const isCurrent = scanned !== undefined && scanned.end >= end;
    return () => (isCurrent && !this.#isIndexed ? scanned.count : this.#indexed);
  }

  get #isIndexed(): boolean {
    return this.#log.table.isComplete && this.#log.schedules.isComplete;
  }

  get #indexed(): number {
    const { table, schedules } = this.#log;
    return Math.max(0, Math.round(table.count - schedules.count));
  }

  /**
   * Keeps the hashes of the records that are pending at the scan's position. Far more records may have been pending in
   * the past, so a pass gives up half of its range of hashes whenever it has too many, and a later pass counts those.
   */
  async #scan(): Promise<Scanned> {
    const { reader } = this.#log;
    const { highWatermark: end, lastErasure } = reader;
    let count = 0;
    for (let from = 0, to = HASHES; from < HASHES; from = to, to = HASHES) {
      const pending = new Set<number>();
      await this.#log.scan(({ key, offset, sizeBytes }, isSchedule) => {
        const hash = hashOf(key);
        if (hash < from || hash >= to || offset >= end) return;
        if (sizeBytes === 0 || isSchedule || reader.isErased(offset)) pending.delete(hash);
        else pending.add(hash);
        if (pending.size <= limits.exactCountMax) return;
        to = from + Math.ceil((to - from) / 2);
        for (const each of pending) if (each >= to) pending.delete(each);
      });
      count += pending.size;
    }
    return { count, end, lastErasure };
  }
}

const HASHES = 2 ** 52;

function hashOf(key: Uint8Array): number {
  return getU32(key, 0) * 2 ** 20 + (getU32(key, 4) >>> 12);
}
