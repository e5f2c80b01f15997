/**
 * Builds a gapless sequence of entries from the surviving parts of a cold segment. A *hole* is a range of entries that
 * neither the archive nor another replica has intact. Within a hole, entries are rebuilt from the batches in the local
 * `.kept` file and in the intact runs of a sorted pack. Skip entries cover the remaining indexes.
 */
import { ENTRY_TYPE, firstIndexWhere } from "#base";
import type { Entry } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { Cursor } from "../format/cursor.ts";
import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import type { SkipCause } from "../format/skip-entry.ts";
import { comparePartitions, encodeParts, offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { TopicPart } from "../format/topic-entry.ts";
import { abortedIn } from "../format/transaction-entry.ts";
import { AbortedRanges } from "../segment/aborted-ranges.ts";
import type { IndexRow } from "../segment/indexes.ts";
import type { IntactParts } from "../segment/readable-entries.ts";
import { isAbortMarker, rebuiltContent } from "../segment/rebuilt-entry.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";

export interface RemainsOptions {
  /**
   * Returns the `requiredCommitIndex` and `isLost` fields for a skip entry that replaces lost entries. This is a
   * callback because `requiredCommitIndex` must also cover removals that are committed while the salvage runs.
   */
  readonly cause: () => SkipCause;
  /**
   * The indexes in holes that get a skip entry, even if their entries could be rebuilt. Only a skip entry can record a
   * loss, and rebuilt entries can take every index between the batches before and after the lost ones.
   */
  readonly marks: ReadonlySet<number>;
  /** Whether the surviving batches of a marked entry move to the next entry that has batches, if possible. */
  readonly movesBatches: boolean;
  readonly onEntry: (entry: Entry, isInHole: boolean) => void;
}

export class Remains {
  readonly #options: RemainsOptions;
  readonly #end: Cursor;
  /** The rows of the segment's offset index. Empty if the segment is only a placeholder for lost archive packs. */
  readonly #rows: readonly IndexRow[];
  /** The batches in the `.kept` file, in order. */
  readonly #kept: readonly IntactParts[];
  /** Undefined if the segment's index does not know which records its entries abort. */
  readonly #aborted: AbortedRanges | undefined;
  /** The batches from intact runs that `takeParts` got since the last entry, in order. */
  #partial: IntactParts[] = [];
  /** The batches of marked entries that wait for the next entry with batches. */
  #moved: TopicPart[] = [];
  #cursor: Cursor;

  private constructor(
    { start, end }: Segment,
    rows: readonly IndexRow[],
    kept: readonly IntactParts[],
    aborted: AbortedRanges | undefined,
    options: RemainsOptions,
  ) {
    this.#options = options;
    this.#end = end;
    this.#rows = rows;
    this.#kept = kept;
    this.#aborted = aborted;
    this.#cursor = start;
  }

  static async of(segment: Segment, options: RemainsOptions): Promise<Remains> {
    if (segment.cold?.indexBytes === 0) return new Remains(segment, [], [], undefined, options);
    const { offsets } = await segment.indexes();
    const rows = Array.from({ length: offsets.rows }, (_, at) => offsets.row(at) as IndexRow);
    const kept = (await segment.kept?.entries()) ?? [];
    const aborted = await segment.abortedRanges();
    if (segment.isCold) segment.dropIndexes();
    const parts = joined(kept.map((entry) => ({ ...entry, parts: [...partsIn(entry)] })));
    return new Remains(
      segment,
      rows,
      parts,
      aborted.lastDamagedIndex > 0 ? undefined : aborted,
      options,
    );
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

  /** Takes the surviving batches of a damaged entry, which must come after all entries that were taken. */
  takeParts(intact: IntactParts): void {
    this.#partial.push(intact);
  }

  end(): void {
    this.#fill(this.#end, this.#options.cause, true);
  }

  #pass(given: Entry, isInHole: boolean): void {
    const entry = this.#moved.length > 0 ? this.#withMoved(given) : given;
    this.#options.onEntry(entry, isInHole);
    this.#cursor = cursorAfter(entry);
  }

  /** Moved batches that the next entry with batches cannot take are lost, because batches must stay in order. */
  #withMoved(entry: Entry): Entry {
    const parts = partsIn(entry);
    if (parts.length === 0) return entry;
    const payload = encodeParts([...this.#moved.splice(0), ...parts]);
    const isAbort = entry.type === ENTRY_TYPE.transaction && abortedIn(entry).length > 0;
    const fits = !isAbort && payload.length <= baseLimits.entryPayloadBytesMax;
    return fits ? { ...entry, type: ENTRY_TYPE.topicRecords, payload } : entry;
  }

  #fill(to: Cursor, cause: () => SkipCause, isHole: boolean): void {
    const from = this.#cursor.index;
    if (to.index <= from) return;
    const { marks, movesBatches } = this.#options;
    const all = this.#kept;
    const firstFrom = (index: number): number =>
      firstIndexWhere(all.length, (at) => (all[at] as IntactParts).index >= index);
    const kept = isHole || cause().isLost ? all.slice(firstFrom(from), firstFrom(to.index)) : [];
    const rebuilt = joined([...this.#partial.splice(0), ...kept]);
    if (!isHole && rebuilt.length === to.index - from) rebuilt.pop();
    for (const entry of rebuilt) {
      const { index, parts } = entry;
      // An abort marker without its aborted ranges must count as lost, or the aborted records would look committed.
      if (this.#aborted === undefined && parts.some(isAbortMarker)) continue;
      if (marks.has(index)) {
        if (movesBatches) this.#moved.push(...parts.filter((part) => !isAbortMarker(part)));
        continue;
      }
      // `.kept` files written by release 0.4.0 store no base offsets, so fall back to the offset of the preceding index
      // row. That is a lower bound, and it is exact unless the `default` topic has records between that row and this
      // entry.
      const row = this.#rows[this.#rowOf(index)];
      const term = row?.term ?? Math.min(to.term, this.#end.term);
      const offset = this.#within(Math.max(entry.baseOffset, row?.baseOffset ?? 0), to);
      const { appendedAt } = this.#cursor;
      this.#skipTo({ index, offset, term, appendedAt }, cause, isHole);
      const baseOffset = this.#cursor.offset;
      const header = {
        index,
        term,
        baseOffset,
        appendedAt: Math.max(appendedAt, entry.appendedAt),
      };
      const content = rebuiltContent(parts, this.#aborted ?? new AbortedRanges());
      this.#pass({ ...header, recordCount: 0, ...content }, isHole);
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

/** Groups batches by the index of their entry, in order. A batch that is given twice is kept once. */
function joined(all: readonly IntactParts[]): IntactParts[] {
  const byIndex = new Map<number, IntactParts>();
  const isSame = (a: TopicPart, b: TopicPart): boolean =>
    comparePartitions(a, b) === 0 && offsetsOf(a.batch).from === offsetsOf(b.batch).from;
  for (const each of all) {
    const known = byIndex.get(each.index) ?? { ...each, parts: [] };
    known.parts.push(...each.parts.filter((part) => !known.parts.some((own) => isSame(own, part))));
    byIndex.set(each.index, known);
  }
  return [...byIndex.values()].sort((a, b) => a.index - b.index);
}
