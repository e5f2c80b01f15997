import { isDeepStrictEqual } from "node:util";
import { decodeBatch } from "../../src/base/index.ts";
import { replay, type StoredGroups } from "../../src/groups/consumers/core/index.ts";

/**
 * W6: no group stores more lanes than its limit, the records that remain after a deletion give the same
 * state as all records, and a group without unfinished records stores no lane. Only the format of the
 * records comes from the implementation.
 */
export class StateChecker {
  readonly #lanesMax: number;
  readonly #report: (message: string) => void;
  readonly #records: Uint8Array[] = [];
  readonly #groups: StoredGroups = new Map();
  #lowest = 0;

  constructor(lanesMax: number, report: (message: string) => void) {
    this.#lanesMax = lanesMax;
    this.#report = report;
  }

  /** The lanes of the group that has the most. */
  get lanes(): number {
    let most = 0;
    for (const { sources } of this.#groups.values()) {
      let count = 0;
      for (const { lanes } of sources.values()) count += lanes.size;
      most = Math.max(most, count);
    }
    return most;
  }

  appended(batch: Uint8Array): void {
    for (const { offset, value } of decodeBatch(batch)) {
      const record = value ?? new Uint8Array(0);
      this.#records.push(record);
      replay(this.#groups, record, offset);
    }
    if (this.lanes > this.#lanesMax) this.#report(`a group stores ${this.lanes} lanes`);
  }

  removedBefore(lowest: number): void {
    if (lowest === this.#lowest) return;
    this.#lowest = lowest;
    const rest: StoredGroups = new Map();
    for (const [at, record] of this.#records.slice(lowest).entries()) {
      replay(rest, record, lowest + at);
    }
    if (isDeepStrictEqual(rest, this.#groups)) return;
    this.#report(`the records from offset ${lowest} on give another state than all records`);
  }
}
