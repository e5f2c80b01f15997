import type { FoundRecord } from "#base";
import * as limits from "../limits.ts";
import type { SizedRecord } from "./found-record.ts";

interface Entry extends SizedRecord {
  readonly rank: number;
}

/**
 * The records of one response: those with the lowest ranks, as many as fit, but at least one. Records of equal rank
 * keep their insertion order.
 */
export class Ranking {
  readonly #countMax: number;
  readonly #onDropped: (record: FoundRecord) => void;
  readonly #entries: Entry[] = [];
  #bytes = 0;
  /**
   * The lowest rank of any record that was dropped for lack of space. A record that sorts after it must be dropped too,
   * even if it would fit. Otherwise the results would be out of order across pages.
   */
  #droppedRank = Infinity;

  constructor(countMax: number, onDropped: (record: FoundRecord) => void) {
    this.#countMax = countMax;
    this.#onDropped = onDropped;
  }

  get records(): FoundRecord[] {
    return this.#entries.map(({ record }) => record);
  }

  /** Whether a record with this rank (sort key) sorts early enough to still be a candidate for the response. */
  wants(rank: number): boolean {
    const last = this.#entries[this.#countMax - 1];
    return rank < (last?.rank ?? this.#droppedRank);
  }

  /**
   * Inserts a record in rank order. If the response then overflows, removes records from its end until it fits. Calls
   * `onDropped` for each record that is rejected or removed.
   */
  add({ record, bytes }: SizedRecord, rank: number): void {
    if (!this.wants(rank)) {
      this.#onDropped(record);
      return;
    }
    const entries = this.#entries;
    const before = entries.findLastIndex((entry) => entry.rank <= rank);
    entries.splice(before + 1, 0, { record, bytes, rank });
    this.#bytes += bytes;
    while (!fitsResponse(entries.length, this.#bytes, this.#countMax)) {
      const last = entries.pop() as Entry;
      this.#bytes -= last.bytes;
      this.#droppedRank = last.rank;
      this.#onDropped(last.record);
    }
  }
}

export function fitsResponse(count: number, bytes: number, countMax: number): boolean {
  return count <= 1 || (count <= countMax && bytes <= limits.searchResponseBytesMax);
}
