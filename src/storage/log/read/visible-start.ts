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
   * The offset after the last appended entry of `default` whose records are gone.
   *
   * A replica rewrites its segments without the records below its committed log start. A follower
   * that catches up gets these emptied entries first, and only later the entry with that log start.
   * Until then, its own log start would promise records that it never had. But a log start removes
   * all records below an offset, so an emptied entry proves that everything up to its end is removed.
   *
   * It need not be stored: after a restart, a read that meets such an entry fails in the same way.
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
   * The lowest offset according to the committed log start alone. Skips must use this offset and not `lowestOffset`,
   * because a skip names the commit index that justifies it, and only this offset has such an index.
   */
  get committedOffset(): number {
    return this.#logStart.offset;
  }

  appended(entry: Entry): void {
    if (entry.type === ENTRY_TYPE.records && isEmptiedBatch(entry.payload)) {
      this.#emptiedTo = entry.baseOffset + entry.recordCount;
    }
  }

  /** Sets the first committed log start after opening. It can be lower than the log start as of the last entry. */
  set(start: LogStart): void {
    this.#logStart = start;
  }

  /** Applies a committed log start. Its index can advance while its offset stays, when topics need fewer segments. */
  apply(start: LogStart): void {
    if (start.offset >= this.#logStart.offset) this.#logStart = start;
  }

  /** Applies a log start that was missed because its entry was damaged, unless a later one has been applied since. */
  raiseTo(start: LogStart): void {
    if (start.offset > this.#logStart.offset) this.#logStart = start;
  }

  /**
   * Applies the log start of the last entry that remains after a truncation. Opening the log applies all entries, so
   * the current log start can come from a truncated entry.
   */
  lowerTo(start: LogStart): void {
    const { offset, index } = this.#logStart;
    // Compare the index too, because the offset never moves if `default` has no records.
    if (start.offset < offset || start.index < index) this.#logStart = start;
  }

  /** The log was replaced by a marker. Deleted records stay deleted, unless offsets begin at 0 again. */
  reset({ logStart, nextOffset }: PrefixMarker): void {
    this.#emptiedTo = 0;
    if (nextOffset === 0) this.#logStart = logStart;
    else this.raiseTo(logStart);
  }
}
