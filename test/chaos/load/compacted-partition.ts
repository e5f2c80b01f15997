import { createHash } from "node:crypto";
import type { Journal } from "./journal.ts";

export const COMPACTED_TOPIC = "prices";

/** A record of the compacted topic. A null value is a tombstone. */
export interface KeyedRecord {
  readonly key: string;
  readonly value: string | null;
}

/** One stream of a reader, from its first offset on. */
export interface Reading {
  saw(offset: number, record: KeyedRecord): void;
  /** The last values that it has returned, without deleted keys. */
  readonly table: ReadonlyMap<string, string>;
}

/** The keys in use at a time. They move on, so that old keys keep their last value or stay deleted. */
const KEYS = 16;
/** Long enough that the keys do not fit into the servers' table. */
const KEY_CHARS = 40;
const OFFSETS_PER_KEY = 64;
const TOMBSTONE_SHARE = 1 / 4;

/**
 * What clients know about a partition of the compacted topic. The record of each offset is fixed in
 * advance, and appended only with that expected offset. So an unknown outcome hides nothing but the end.
 *
 * - compacted-order: a stream returns rising offsets, each with its record.
 * - compacted-gap: a record is missing only if it is a tombstone, or if a later one with its key was sent.
 * - compacted-returns: a linearizable read returns no record that was missing before it began.
 * - compacted-end: at the end, each server has the last values, and no deleted key.
 */
export class CompactedPartition {
  readonly partition: number;
  /** Appends before this offset were acknowledged. */
  acknowledgedEnd = 0;
  /** The streams that found records missing which no stream had missed before. */
  rounds = 0;
  readonly #journal: Journal;
  readonly #records: KeyedRecord[] = [];
  /** The last sent offset of each key. */
  readonly #lastSent = new Map<string, number>();
  /** The moment at which an offset was first missing. */
  readonly #missingAt = new Map<number, number>();

  constructor(journal: Journal, partition: number) {
    this.#journal = journal;
    this.partition = partition;
  }

  get removedCount(): number {
    return this.#missingAt.size;
  }

  /** The record to append at this offset. */
  send(offset: number): KeyedRecord {
    while (this.#records.length <= offset) {
      const record = recordAt(this.partition, this.#records.length);
      this.#lastSent.set(record.key, this.#records.length);
      this.#records.push(record);
    }
    return this.#records[offset] as KeyedRecord;
  }

  /** Call this before the request. */
  begin(reader: string, from: number, isLinearizable: boolean): Reading {
    const invokedAt = this.#journal.moment();
    const table = new Map<string, string>();
    let next = from;
    let hasFoundRound = false;
    const saw = (offset: number, { key, value }: KeyedRecord): void => {
      const sent = this.#records[offset];
      if (offset < next || sent?.key !== key || sent.value !== value) {
        this.violate(
          "compacted-order",
          `${reader} got ${key}=${value ?? "null"} at ${offset}, reading from ${next}`,
        );
        return;
      }
      if (isLinearizable && (this.#missingAt.get(offset) ?? Infinity) < invokedAt) {
        this.violate(
          "compacted-returns",
          `${reader} got offset ${offset}, which was removed before`,
        );
      }
      const { removedCount } = this;
      for (; next < offset; next++) this.#miss(reader, next);
      next = offset + 1;
      if (value === null) table.delete(key);
      else table.set(key, value);
      if (hasFoundRound || this.removedCount === removedCount) return;
      hasFoundRound = true;
      this.rounds += 1;
    };
    return { saw, table };
  }

  /** `table` must be the result of the records before `end`. */
  checkTable(reader: string, table: ReadonlyMap<string, string>, end: number): void {
    if (end < this.acknowledgedEnd || end > this.#records.length) {
      this.violate(
        "compacted-end",
        `it ends at ${end}, but ${this.acknowledgedEnd} records were acknowledged`,
      );
    }
    const expected = new Map(this.#records.slice(0, end).map(({ key, value }) => [key, value]));
    for (const key of new Set([...expected.keys(), ...table.keys()])) {
      const value = expected.get(key) ?? "nothing";
      const found = table.get(key) ?? "nothing";
      if (found !== value) {
        this.violate("compacted-end", `${reader} has ${found} for ${key}, not ${value}`);
      }
    }
  }

  violate(rule: string, message: string): void {
    this.#journal.violate(rule, `${COMPACTED_TOPIC}/${this.partition}: ${message}`);
  }

  #miss(reader: string, offset: number): void {
    const { key, value } = this.#records[offset] as KeyedRecord;
    if (value !== null && this.#lastSent.get(key) === offset) {
      this.violate("compacted-gap", `${reader} missed offset ${offset}, the last record of ${key}`);
    }
    if (!this.#missingAt.has(offset)) this.#missingAt.set(offset, this.#journal.moment());
  }
}

function recordAt(partition: number, offset: number): KeyedRecord {
  const bytes = createHash("sha256").update(`${partition} ${offset}`).digest();
  const number = Math.floor(offset / OFFSETS_PER_KEY) + (bytes.readUInt8(0) % KEYS);
  const isTombstone = bytes.readUInt8(1) < 256 * TOMBSTONE_SHARE;
  return {
    key: `${partition}/${number}`.padEnd(KEY_CHARS, "."),
    value: isTombstone ? null : `value ${offset}`,
  };
}
