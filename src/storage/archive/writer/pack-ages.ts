import { type Clock, silentObserver } from "#base";
import { type Cursor, SegmentAges } from "#storage/log";
import type { Row } from "../packs/row.ts";

/**
 * The minimum ages of an archive's packs. While the wall clock is not trusted, an age counts from the moment when this
 * object first saw the pack. A server therefore keeps one instance across all its terms, or frequent elections would
 * stop retention.
 */
export class PackAges {
  readonly #clock: Clock;
  readonly #ages: SegmentAges;
  /**
   * Stable end cursors, because `SegmentAges` tracks packs by object identity. Keyed by end index, which rewrites and
   * merges preserve.
   */
  #ends = new Map<number, Cursor>();

  /** A wall clock that is far ahead of `lastAppendedAt`, the time of the newest entry, is not trusted immediately. */
  constructor(clock: Clock, lastAppendedAt: number) {
    this.#clock = clock;
    // Use a silent observer, because the log already reports clock jumps.
    this.#ages = new SegmentAges({ clock, observer: silentObserver }, lastAppendedAt);
  }

  olderThan(packs: readonly Row[], limitMs: number): Row[] {
    const ends = packs.map(({ after }) => this.#ends.get(after.index) ?? after);
    this.#ends = new Map(ends.map((end) => [end.index, end]));
    // The last element stands for the active segment, which has no age.
    const segments = [...ends, ...ends.slice(-1)].map((end) => ({ end }));
    const agesMs = this.#ages.of(segments, this.#clock.now(), limitMs);
    return packs.filter((_, at) => (agesMs[at] ?? 0) > limitMs);
  }
}
