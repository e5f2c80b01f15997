/** The records of a partition as the core sees them. The driver reads them, and serves lookups from memory. */
import { firstIndexWhere } from "#base";
import type { LeasedRecord, ProglogError } from "#base";

/** Used as the key hash of a record without a key. */
export const NO_KEY = -1;

/**
 * The offsets and key hashes of the records in [`from`, `to`). An offset is not listed if its record was erased,
 * deleted, aborted or compacted away.
 */
export interface KeyRange {
  readonly from: number;
  readonly to: number;
  /** In ascending order. */
  readonly offsets: readonly number[];
  /** The key hash (`hashBytes`) of each record, parallel to `offsets`. A record without a key has `NO_KEY`. */
  readonly keys: readonly number[];
  /** The number of gaps below `offset`: offsets whose records were aborted or compacted away. */
  gapsBelow(offset: number): number;
}

export type Found =
  /** `bytes` is the number of bytes that the record occupies in a response to a worker. */
  | { readonly kind: "record"; readonly record: LeasedRecord; readonly bytes: number }
  /** The record exists, but is too large for a response. `record` lacks its value. */
  | { readonly kind: "unfit"; readonly record: LeasedRecord; readonly reason: string }
  | { readonly kind: "gone" }
  | { readonly kind: "unreadable"; readonly error: ProglogError };

/**
 * Why a record is looked up: to advance the cursor, for the scanner, or to get a lane's first record (`front`). Each
 * purpose can have its own log read in flight, so they do not block each other. `peek` only checks the cache.
 */
export type Purpose = "cursor" | "scan" | "front" | "peek";

/**
 * Synchronous access to a source's records. A lookup returns undefined if the data is not in memory yet. The driver
 * then wakes the group when the lookup should be retried.
 */
export interface SourceRecords {
  readonly lowest: number;
  /** The offset after the last record that the group is to handle. */
  readonly end: number;
  /** Whether a record can turn into a gap. */
  readonly isCompacted?: boolean | undefined;
  /** A range that includes `offset`, which must be at least `lowest` and below `end`. */
  keysAt(offset: number, purpose: Purpose): KeyRange | undefined;
  recordAt(offset: number, purpose: Purpose): Found | undefined;
}

/** The work that a group may still do in this turn of the event loop. */
export interface Budget {
  steps: number;
}

/** A range of consecutive offsets that have no records. `to` is its exclusive end. */
export interface Hole {
  readonly to: number;
  /**
   * True if the offsets are empty only because of compaction or transactions. False if records that the group should
   * have processed may have been deleted or erased.
   */
  readonly isGap: boolean;
}

/**
 * Returns the range of missing records that starts at `offset`. Only cached data is examined, so the actual range may
 * be longer.
 */
export function holeAt(records: SourceRecords, offset: number, purpose: Purpose): Hole {
  const range = offset < records.lowest ? undefined : records.keysAt(offset, purpose);
  const next = range && (range.offsets[indexAt(range, offset)] ?? range.to);
  const to = Math.max(offset + 1, next ?? records.lowest);
  const gaps = range === undefined ? 0 : range.gapsBelow(to) - range.gapsBelow(offset);
  return { to, isGap: gaps === to - offset };
}

/** Returns the index in `offsets` of the first record at or after `offset`. */
export function indexAt(
  { from, offsets }: Pick<KeyRange, "from" | "offsets">,
  offset: number,
): number {
  if (offsets[offset - from] === offset) return offset - from;
  return firstIndexWhere(offsets.length, (at) => (offsets[at] as number) >= offset);
}

/** A range in which every offset is a gap. */
export function gapRange(from: number, to: number): KeyRange {
  return { from, to, offsets: [], keys: [], gapsBelow: (offset) => offset - from };
}
