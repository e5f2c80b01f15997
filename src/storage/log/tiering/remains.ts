/**
 * Builds a gapless sequence of entries from the surviving parts of a cold segment. A *hole* is a range of entries that
 * neither the archive nor another replica has. Within a hole, entries of internal topics are rebuilt from the local
 * `.kept` file, and skip entries cover the remaining indexes.
 */
import { firstIndexWhere } from "#base";
import type { Entry } from "#base";
import type { Cursor } from "../format/cursor.ts";
import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import type { SkipCause } from "../format/skip-entry.ts";
import { partsIn } from "../format/topic-entry.ts";
import type { TopicPart } from "../format/topic-entry.ts";
import type { AbortedRanges } from "../segment/aborted-ranges.ts";
import type { IndexRow } from "../segment/indexes.ts";
import { rebuiltContent } from "../segment/rebuilt-entry.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";

export interface RemainsOptions {
  /**
   * Returns the `requiredCommitIndex` and `isLost` fields for a skip entry that replaces lost entries. This is a
   * callback because `requiredCommitIndex` must also cover removals that are committed while the salvage runs.
   */
  readonly cause: () => SkipCause;
  /**
   * Whether every hole must contain a skip entry, on which the loss can be recorded. If entries rebuilt from the
   * `.kept` file would fill a hole completely, the last of them is replaced by a skip entry.
   */
  readonly marksHoles: boolean;
  readonly onEntry: (entry: Entry, isInHole: boolean) => void;
}

export class Remains {
  /**
   * True if the output may be missing records without a skip entry to report the loss. This happens when every entry in
   * a hole is rebuilt from the `.kept` file: no index is left for a skip entry, yet only the records of internal topics
   * were recovered. If records were in fact lost, the caller starts over with `marksHoles` set.
   */
  hasUnmarkedHole = false;
  readonly #options: RemainsOptions;
  readonly #end: Cursor;
  /** The rows of the segment's offset index. Empty if the segment is only a placeholder for lost archive packs. */
  readonly #rows: readonly IndexRow[];
  /** The entries that were rebuilt from the `.kept` file, in order. Their terms are not set. */
  readonly #rebuilt: readonly Entry[];
  #cursor: Cursor;

  private constructor(
    { start, end }: Segment,
    rows: readonly IndexRow[],
    rebuilt: readonly Entry[],
    options: RemainsOptions,
  ) {
    this.#options = options;
    this.#end = end;
    this.#rows = rows;
    this.#rebuilt = rebuilt;
    this.#cursor = start;
  }

  static async of(segment: Segment, options: RemainsOptions): Promise<Remains> {
    if (segment.cold?.indexBytes === 0) return new Remains(segment, [], [], options);
    const { offsets } = await segment.indexes();
    const rows = Array.from({ length: offsets.rows }, (_, at) => offsets.row(at) as IndexRow);
    const kept = (await segment.kept?.entries()) ?? [];
    const rebuilt = kept.length > 0 ? rebuiltFrom(kept, await segment.abortedRanges()) : [];
    if (segment.isCold) segment.dropIndexes();
    return new Remains(segment, rows, rebuilt, options);
  }

  /** The index of the first entry that has not been passed to `onEntry`. */
  get nextIndex(): number {
    return this.#cursor.index;
  }

  /** Takes the next entry that was found. Any entries missing since the previous call form a hole. */
  take(entry: Entry): void {
    const { index, baseOffset: offset, term, appendedAt } = entry;
    if (index > this.#cursor.index) {
      const before = { index, offset, term, appendedAt: this.#cursor.appendedAt };
      this.#fill(before, this.#options.cause, true);
    }
    if (!isSkip(entry)) {
      this.#pass(entry, false);
      return;
    }
    // Do not copy the skip entry. The server that wrote it may have guessed the terms, and may have had no `.kept` file
    // from which to recover entries. Instead, fill the skipped range using this server's own index and `.kept` file.
    const skip = decodeSkip(entry);
    const after = { index: skip.nextIndex, offset: skip.nextOffset, term, appendedAt };
    this.#fill(after.index < this.#end.index ? after : this.#end, () => skip, false);
  }

  end(): void {
    this.#fill(this.#end, this.#options.cause, true);
  }

  #pass(entry: Entry, isInHole: boolean): void {
    this.#options.onEntry(entry, isInHole);
    this.#cursor = cursorAfter(entry);
  }

  #fill(to: Cursor, cause: () => SkipCause, isHole: boolean): void {
    const from = this.#cursor.index;
    if (to.index <= from) return;
    const all = this.#rebuilt;
    const firstFrom = (index: number): number =>
      firstIndexWhere(all.length, (at) => (all[at] as Entry).index >= index);
    const rebuilt = isHole || cause().isLost ? all.slice(firstFrom(from), firstFrom(to.index)) : [];
    if (rebuilt.length === to.index - from) {
      if (this.#options.marksHoles || !isHole) rebuilt.pop();
      else this.hasUnmarkedHole = true;
    }
    for (const entry of rebuilt) {
      const { index } = entry;
      // `.kept` files written by release 0.4.0 store no base offsets, so fall back to the offset of the preceding index
      // row. That is a lower bound, and it is exact unless the `default` topic has records between that row and this
      // entry.
      const { term, baseOffset: rowOffset } = this.#rows[this.#rowOf(index)] as IndexRow;
      const offset = this.#within(Math.max(entry.baseOffset, rowOffset), to);
      const { appendedAt } = this.#cursor;
      this.#skipTo({ index, offset, term, appendedAt }, cause, isHole);
      const baseOffset = this.#cursor.offset;
      this.#pass(
        { ...entry, term, baseOffset, appendedAt: Math.max(appendedAt, entry.appendedAt) },
        isHole,
      );
    }
    this.#skipTo(to, cause, isHole);
  }

  /**
   * Emits skip entries up to `to`, one per term. If the segment has no offset index, the terms are unknown, and the
   * term of `to` is used. `cold/join-segments.ts` explains why that cannot cause a false log match in Raft.
   */
  #skipTo(to: Cursor, cause: () => SkipCause, isHole: boolean): void {
    while (this.#cursor.index < to.index) {
      const { appendedAt } = this.#cursor;
      let at = this.#rowOf(this.#cursor.index);
      const term = this.#rows[at]?.term ?? Math.min(to.term, this.#end.term);
      while (this.#rows[at]?.term === term && (this.#rows[at] as IndexRow).index < to.index) at++;
      const { index = to.index, baseOffset = 0 } = this.#rows[at] ?? {};
      const end =
        index < to.index ? { index, offset: this.#within(baseOffset, to), appendedAt } : to;
      this.#pass(skipBetween(this.#cursor, { ...end, term }, cause()), isHole);
    }
  }

  #rowOf(index: number): number {
    const rows = this.#rows;
    return firstIndexWhere(rows.length, (at) => (rows[at] as IndexRow).index > index) - 1;
  }

  #within(offset: number, to: Cursor): number {
    return Math.min(Math.max(offset, this.#cursor.offset), to.offset);
  }
}

/**
 * Reconstructs entries from a `.kept` file by grouping its batches by entry index. The results are partial: they
 * contain only batches of internal topics.
 */
function rebuiltFrom(kept: readonly Entry[], aborted: AbortedRanges): Entry[] {
  const byIndex = new Map<number, { entry: Entry; parts: TopicPart[] }>();
  for (const entry of kept) {
    const known = byIndex.get(entry.index) ?? { entry, parts: [] };
    known.parts.push(...partsIn(entry));
    byIndex.set(entry.index, known);
  }
  return [...byIndex.values()]
    .sort((a, b) => a.entry.index - b.entry.index)
    .map(({ entry, parts }) => ({ ...entry, ...rebuiltContent(parts, aborted) }));
}
