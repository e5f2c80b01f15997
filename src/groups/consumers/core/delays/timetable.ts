import { getU32 } from "#base";
import * as limits from "../limits.ts";
import { isBefore, KEY_BYTES, Positions } from "./positions.ts";
import type { Due, Position } from "./positions.ts";

export const NEVER: Due = { atMs: Infinity, offset: 0 };

/** `shrink` keeps this fraction of the positions, and estimates the cut from `PIVOT_SAMPLES` of them. */
const KEPT_FRACTION = 7 / 8;
const PIVOT_SAMPLES = 64;

/**
 * The earliest pending records of a partition in which each record supersedes earlier records with its key.
 *
 * Before the *horizon*, the timetable holds exactly the pending records. A *scan* of the whole partition moves the
 * horizon: it collects the positions from there up to the *limit*, which is lowered when memory is short. The collected
 * positions are not trusted until the scan ends, because a later record may replace them.
 */
export class Timetable {
  readonly #positions: Positions;
  #horizon: Due;
  #limit: Due;
  /** The number of positions when the horizon last moved. */
  #fullSize = 0;
  /** A sample of the pending records beyond the limit: their key hashes, scaled to [0, 1), below `#sampledFraction`. */
  readonly #sample = new Set<number>();
  #sampledFraction = 1;
  #countBeforeScan: number | undefined;

  /** No record before `floor` is pending. */
  constructor(floor: Due, seed: number) {
    this.#positions = new Positions(seed);
    this.#horizon = this.#limit = floor;
  }

  get size(): number {
    return this.#positions.size;
  }

  get horizon(): Due {
    return this.#horizon;
  }

  get horizonMs(): number {
    return this.#horizon.atMs;
  }

  /** Whether the timetable has all pending records. */
  get isComplete(): boolean {
    return this.horizonMs === Infinity;
  }

  /** The number of all pending records; an estimate unless `isComplete` is true. */
  get count(): number {
    return this.#countBeforeScan ?? this.size + this.#sample.size / this.#sampledFraction;
  }

  /** The next record to release, if that is known. */
  get first(): Due | undefined {
    const first = this.size > 0 ? this.#positions.dueAt(0) : NEVER;
    return this.#isTrusted(first) ? first : undefined;
  }

  get floor(): Due {
    return this.first ?? this.#horizon;
  }

  /**
   * A scan starts when fewer than half of the positions, or fewer than `sizeMin`, remain. Starting early keeps releases
   * from having to wait for it.
   */
  needsScan(sizeMin: number): boolean {
    const isUnfinished = this.#countBeforeScan !== undefined;
    return isUnfinished || (!this.isComplete && this.size < Math.max(sizeMin, this.#fullSize / 2));
  }

  /** The pending record with the key, if it is before the horizon. */
  get(key: Uint8Array): Position | undefined {
    const row = this.#positions.find(key);
    const position = row < 0 ? undefined : this.#positions.at(row, key);
    return this.#isTrusted(position ?? NEVER) ? position : undefined;
  }

  /** The earliest positions before the horizon, up to the first one that is not wanted. */
  earliest(isWanted: (position: Position, count: number) => boolean): Position[] {
    return this.#positions.earliest(
      (each, count) => this.#isTrusted(each) && isWanted(each, count),
    );
  }

  /** Up to `count` positions from `start` on, without those at or beyond the horizon. */
  from(start: Due, count: number): Position[] {
    return this.#positions.from(start, count).filter((each) => this.#isTrusted(each));
  }

  /** Called for each new record when the leader adds it to an entry. An unwanted record counts as a tombstone. */
  write(position: Position, isWanted = true): void {
    if (this.#supersedes(position) && isWanted) this.#add(position);
  }

  /** Discards what an unfinished scan has collected. */
  beginScan(): void {
    if (this.#limit !== this.#horizon) this.#cut(this.#horizon);
    this.#countBeforeScan = this.count;
    this.#limit = NEVER;
    this.#sample.clear();
    this.#sampledFraction = 1;
  }

  /** A scan calls this for every record in the order of offsets, including the uncommitted ones. */
  scan(position: Position, isWanted = true): void {
    if (this.#supersedes(position) && isWanted && !isBefore(position, this.#horizon)) {
      this.#add(position);
    }
  }

  endScan(): void {
    this.#horizon = this.#limit;
    this.#fullSize = this.size;
    this.#countBeforeScan = undefined;
  }

  /** Drops the latest positions, at least one. A later scan finds them again. */
  shrink(): void {
    const length = Math.min(this.size, PIVOT_SAMPLES);
    const samples = Array.from({ length }, (_, at) =>
      this.#positions.dueAt(Math.floor((at * this.size) / length)),
    );
    samples.sort((a, b) => (isBefore(a, b) ? -1 : 1));
    this.#cut(samples[Math.floor(length * KEPT_FRACTION)] as Due);
    this.#fullSize = this.size;
  }

  dropErased(isErased: (offset: number) => boolean): void {
    this.#positions.retain((row) => !isErased(this.#positions.dueAt(row).offset));
  }

  #isTrusted(due: Due): boolean {
    return isBefore(due, this.#horizon);
  }

  /** Removes the key's previous record. Returns false, and keeps that record, if it is not older than this one. */
  #supersedes({ key, offset }: Position): boolean {
    const row = this.#positions.find(key);
    if (row >= 0 && this.#positions.dueAt(row).offset >= offset) return false;
    if (row >= 0) this.#positions.remove(row);
    const hash = fractionOf(key);
    if (hash < this.#sampledFraction) this.#sample.delete(hash);
    return true;
  }

  #add(position: Position): void {
    if (position.sizeBytes === 0) return;
    if (isBefore(position, this.#limit)) this.#positions.add(position);
    else this.#count(position);
  }

  #cut(limit: Due): void {
    this.#limit = limit;
    if (isBefore(limit, this.#horizon)) this.#horizon = limit;
    const key = new Uint8Array(KEY_BYTES);
    this.#positions.retain((row) => {
      if (isBefore(this.#positions.dueAt(row), limit)) return true;
      this.#count(this.#positions.at(row, key));
      return false;
    });
  }

  /** Counts by adaptive sampling. Unlike a counter, the sample stays correct even if a cancelled id was not pending. */
  #count({ key }: Position): void {
    const hash = fractionOf(key);
    if (hash >= this.#sampledFraction || this.#sample.add(hash).size <= limits.delaySampleMax) {
      return;
    }
    this.#sampledFraction /= 2;
    for (const each of this.#sample) if (each >= this.#sampledFraction) this.#sample.delete(each);
  }
}

function fractionOf(key: Uint8Array): number {
  return getU32(key, 4) / 2 ** 32;
}
