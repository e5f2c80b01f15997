import { ENTRY_TYPE, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import type { LogStart } from "../format/log-start.ts";
import type { PrefixMarker } from "../format/side-file.ts";
import type { SegmentList } from "../segment/segment-list.ts";

/**
 * Where the log begins for readers. `control.logStart` is the log start as of the last appended entry, which may still
 * be truncated. If readers used it, records could disappear and come back.
 */
export class VisibleStart {
  readonly #segments: SegmentList;
  #logStart: LogStart;
  /**
   * The end offset of the last entry of the `default` topic that was appended *emptied*, that is, without its records.
   *
   * A replica empties the entries below its committed log start when it rewrites a segment. A follower that is catching
   * up receives these emptied entries before the entry that advances the log start. In between, it would advertise
   * offsets for which it never had the records. Records of `default` are only removed from the front, so an emptied
   * entry shows that all offsets up to its end are removed, and `lowestOffset` can advance immediately.
   *
   * The value is not persisted: after a restart, a read that reaches an emptied entry still fails with
   * `OFFSET_OUT_OF_RANGE`.
   */
  #emptiedTo = 0;

  constructor(segments: SegmentList, logStart: LogStart) {
    this.#segments = segments;
    this.#logStart = logStart;
  }

  /** Segments that end at or before this index may be deleted. */
  get index(): number {
    return this.#logStart.index;
  }

  /** The first readable offset of `default`. */
  get lowestOffset(): number {
    return Math.max(this.#logStart.offset, this.#segments.first.head.nextOffset, this.#emptiedTo);
  }

  /**
   * The `default` topic's lowest offset according to the committed log start. Use this instead of `lowestOffset` to
   * decide which entries a skip entry may replace.
   *
   * A skip entry must store a commit index at which all the replaced records had already been removed. `lowestOffset`
   * can advance before this replica receives the entry that removes the records, so that commit index would be unknown.
   */
  get committedOffset(): number {
    return this.#logStart.offset;
  }

  appended(entry: Entry): void {
    if (entry.type === ENTRY_TYPE.records && isEmptiedBatch(entry.payload)) {
      this.#emptiedTo = entry.baseOffset + entry.recordCount;
    }
  }

  /**
   * Sets the committed log start at startup. This can move the log start back, because opening the log has also applied
   * uncommitted entries.
   */
  set(start: LogStart): void {
    this.#logStart = start;
  }

  /**
   * Applies a committed log start, unless its offset is lower than the current one. An equal offset is accepted because
   * `start.index` may still have advanced. The offset refers only to the `default` topic, whereas the index also
   * advances when other topics no longer need the oldest segments.
   */
  apply(start: LogStart): void {
    if (start.offset >= this.#logStart.offset) this.#logStart = start;
  }

  /** Applies a log start that was missed because its entry was damaged, unless a later one has been applied since. */
  raiseTo(start: LogStart): void {
    if (start.offset > this.#logStart.offset) this.#logStart = start;
  }

  /**
   * Moves the log start back after a truncation. `start` is the log start as of the last remaining entry. This is
   * needed because opening the log also applies uncommitted entries, so a truncated entry may have set the current
   * value.
   */
  lowerTo(start: LogStart): void {
    const { offset, index } = this.#logStart;
    // Compare the index too, because the offset never moves if `default` has no records.
    if (start.offset < offset || start.index < index) this.#logStart = start;
  }

  /**
   * Call this after the whole log was replaced by a state snapshot (`PrefixMarker`). The log start does not move back,
   * so deleted records stay deleted, unless the new log restarts at offset 0.
   */
  reset({ logStart, nextOffset }: PrefixMarker): void {
    this.#emptiedTo = 0;
    if (nextOffset === 0) this.#logStart = logStart;
    else this.raiseTo(logStart);
  }
}
