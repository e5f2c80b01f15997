import { type Clock, silentObserver } from "#base";
import { type Cursor, SegmentAges } from "#storage/log";
import type { Row } from "../packs/row.ts";

/**
 * Computes a lower bound on the age of each pack, for the archive's retention.
 *
 * While the wall clock is suspected of having jumped, a pack's age is measured from when this instance first saw it. A
 * server must therefore reuse one instance across Raft terms. Otherwise every election would reset the ages, and with
 * frequent elections no pack would expire.
 */
export class PackAges {
  readonly #clock: Clock;
  readonly #ages: SegmentAges;
  /**
   * The end cursor of each pack, keyed by its index. `SegmentAges` identifies a pack by the identity of this cursor
   * object. A rewrite or merge keeps the end index, so reusing the cursor preserves the pack's age.
   */
  #ends = new Map<number, Cursor>();

  /**
   * `lastAppendedAt` is the timestamp of the newest entry. If the current time is much later than that, this instance
   * starts by assuming that the wall clock may have jumped forward.
   */
  constructor(clock: Clock, lastAppendedAt: number) {
    this.#clock = clock;
    // Use a silent observer, because the log already reports clock jumps.
    this.#ages = new SegmentAges({ clock, observer: silentObserver }, lastAppendedAt);
  }

  olderThan(packs: readonly Row[], limitMs: number): Row[] {
    const ends = packs.map(({ after }) => this.#ends.get(after.index) ?? after);
    this.#ends = new Map(ends.map((end) => [end.index, end]));
    // `SegmentAges` treats the last element as the active segment and computes no age for it. Append a dummy element,
    // so that the last pack gets an age too.
    const segments = [...ends, ...ends.slice(-1)].map((end) => ({ end }));
    const agesMs = this.#ages.of(segments, this.#clock.now(), limitMs);
    return packs.filter((_, at) => (agesMs[at] ?? 0) > limitMs);
  }
}
