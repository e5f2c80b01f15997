/**
 * Determines which indexes of an archive are *exact*, meaning that a restore reproduces the log as it was at that
 * index. An index is not exact if records that were live at that time are missing from the archive. Their batches may
 * have been emptied after a later removal, or their entries may have expired or fallen into a gap between packs.
 *
 * For example, entry 150 removes the records of entry 40, and the log empties that batch before it is archived. The
 * pack's `requiredCommitIndex` is then 150. A restore to index 100 would lack records that the log had at that time, so
 * it is rejected. From 150 on, those records are removed anyway, so a restore is exact.
 *
 * A sparse pack omits entries, so the log state is known only before and after the whole pack. Its
 * `requiredCommitIndex` is at least its last index, so none of its earlier indexes is exact.
 */
import { ENTRY_TYPE, firstIndexWhere, ProglogError } from "#base";
import { decodeLogStart } from "#storage/log";
import type { Frames } from "#storage/log";
import { isSameCursor, isSparse, keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { type ReadAccess, readEntries, readObject } from "../packs/stored.ts";

export interface ArchiveRows {
  readonly packs: readonly Row[];
  readonly tail: readonly Row[];
}

/**
 * A pack or tail object, and the range of entries that a restore reads from it. A tail object may overlap the previous
 * object, in which case `firstIndex` is the first entry after the overlap.
 */
export interface Link {
  readonly row: Row;
  readonly firstIndex: number;
  readonly lastIndex: number;
  /** The first index after the last gap. */
  readonly runStart: number;
  /** The index of the log start before and after these entries. */
  readonly logStartBefore: number;
  readonly logStartAfter: number;
  /**
   * The objects up to and including this one that lack records whose removal comes after `firstIndex`. A restore that
   * needs such an object is exact only from its `requiredCommitIndex` on. An object is omitted if a later one has an
   * equal or higher `requiredCommitIndex`, because the later one is then at least as restrictive.
   */
  readonly waiting: readonly Row[];
}

/** An inclusive range of restorable indexes. */
export interface IndexRange {
  readonly firstIndex: number;
  readonly lastIndex: number;
}

export class Chain {
  readonly links: readonly Link[];
  readonly #access: ReadAccess;

  /** Throws `DATA_LOSS` if an object's start position is inconsistent with the end of the object before it. */
  constructor(access: ReadAccess, { packs, tail }: ArchiveRows) {
    this.#access = access;
    const links: Link[] = [];
    for (const row of [...packs, ...tail]) {
      const previous = links.at(-1);
      if (row.after.index <= (previous?.row.after.index ?? 0)) continue;
      if (!canFollow(previous?.row, row)) {
        const message = `${keyOf(row)} in the archive ${access.store.location} is out of sequence with the preceding objects: use another archive`;
        throw new ProglogError("DATA_LOSS", message);
      }
      links.push(linkAfter(previous, row));
    }
    this.links = links;
  }

  /** The link with this entry, or else the first one after it. */
  from(index: number): Link | undefined {
    const { links } = this;
    return links[firstIndexWhere(links.length, (at) => (links[at] as Link).lastIndex >= index)];
  }

  with(index: number): Link | undefined {
    const link = this.from(index);
    return link !== undefined && link.firstIndex <= index ? link : undefined;
  }

  /** The index of the log start after an entry of the link. */
  async logStartAt(link: Link, index: number): Promise<number> {
    const { lastIndex, logStartBefore, logStartAfter } = link;
    if (index === lastIndex || logStartBefore === logStartAfter) return logStartAfter;
    const starts = await this.#logStartsIn(link);
    return starts.findLast((each) => each.index <= index)?.start ?? logStartBefore;
  }

  /** Whether a restore to an entry of the link is exact, given the log start after that entry. */
  isExact(link: Link, index: number, logStart: number): boolean {
    return index >= exactFrom(link, logStart);
  }

  /**
   * The last link with an entry that can be restored exactly. It is enough to test each link's last entry: the index
   * and the log start only grow, so if one entry of a link is exact, its later entries are too.
   */
  get lastExact(): Link | undefined {
    return this.links.findLast((link) => this.isExact(link, link.lastIndex, link.logStartAfter));
  }

  /**
   * Returns the index ranges that can be restored exactly. The objects' metadata is usually enough. An object is
   * downloaded only if a range's beginning depends on which of its entries advanced the log start.
   */
  async exactRanges(): Promise<IndexRange[]> {
    const ranges: IndexRange[] = [];
    for (const link of this.links) {
      const { lastIndex } = link;
      if (!this.isExact(link, lastIndex, link.logStartAfter)) continue;
      let firstIndex = await this.#firstExactIn(link);
      if (ranges.at(-1)?.lastIndex === firstIndex - 1) {
        firstIndex = (ranges.pop() as IndexRange).firstIndex;
      }
      ranges.push({ firstIndex, lastIndex });
    }
    return ranges;
  }

  /** The link's first exact index. The log start never decreases, so all later entries of the link are exact too. */
  async #firstExactIn(link: Link): Promise<number> {
    if (isSparse(link.row)) return link.lastIndex;
    const before = Math.max(link.firstIndex, exactFrom(link, link.logStartBefore));
    if (before === Math.max(link.firstIndex, exactFrom(link, link.logStartAfter))) return before;
    const starts = await this.#logStartsIn(link);
    return starts.reduce(
      (first, { index, start }) => Math.min(first, Math.max(index, exactFrom(link, start))),
      before,
    );
  }

  async #logStartsIn(link: Link): Promise<{ readonly index: number; readonly start: number }[]> {
    const starts: { index: number; start: number }[] = [];
    const frames = ({ entries }: Frames): void => {
      for (const { type, index, payload } of entries) {
        if (type !== ENTRY_TYPE.logStart || index < link.firstIndex) continue;
        const start = decodeLogStart(payload).index;
        if (start !== starts.at(-1)?.start) starts.push({ index, start });
      }
    };
    await readObject(this.#access, link.row, { frames });
    return starts;
  }

  /** When an entry of the archive was appended. */
  async timeOf(index: number): Promise<number> {
    const { row, lastIndex } = this.from(index) as Link;
    if (index === lastIndex) return row.after.appendedAt;
    const range = { fromIndex: index, toIndex: index };
    const [entry] = await readEntries(this.#access, row, range);
    return entry?.appendedAt ?? row.after.appendedAt;
  }

  /**
   * The last entry that was appended at or before a time; 0 if there is none. `isCertain` is false if
   * later entries up to that time may be missing, in a gap, in a sparse pack or after the end.
   */
  async indexAt(timeMs: number): Promise<{ readonly index: number; readonly isCertain: boolean }> {
    // A binary search would be wrong: timestamps go backwards when a clock that was years ahead is corrected.
    const link = this.links.findLast(
      ({ row }) => Math.min(row.before.appendedAt, row.after.appendedAt) <= timeMs,
    );
    if (link === undefined) return { index: 0, isCertain: false };
    const { before, after } = link.row;
    if (after.appendedAt <= timeMs) {
      return { index: link.lastIndex, isCertain: after.appendedAt === timeMs };
    }
    let index = before.index - 1;
    if (isSparse(link.row)) return { index, isCertain: before.appendedAt === timeMs };
    const frames = ({ entries }: Frames): void => {
      index = entries.findLast(({ appendedAt }) => appendedAt <= timeMs)?.index ?? index;
    };
    await readObject(this.#access, link.row, { frames });
    return { index, isCertain: true };
  }
}

/**
 * Whether an object may come directly after `previous`. Normally it starts exactly where `previous` ends. A pack may
 * also start later, leaving a gap, and a tail object may also start earlier, overlapping `previous`.
 */
function canFollow(previous: Row | undefined, { kind, before }: Row): boolean {
  if (before.index === previous?.after.index) return isSameCursor(previous.after, before);
  return (kind === "pack") === before.index > (previous?.after.index ?? 0);
}

function linkAfter(previousLink: Link | undefined, row: Row): Link {
  const previous =
    row.before.index <= (previousLink?.row.after.index ?? 0) ? previousLink : undefined;
  const firstIndex = previous?.row.after.index ?? row.before.index;
  const logStartBefore = row.logStartBefore || (previous?.logStartAfter ?? 0);
  const waiting = (previous?.waiting ?? []).filter(
    ({ requiredCommitIndex }) =>
      requiredCommitIndex > Math.max(firstIndex, row.requiredCommitIndex),
  );
  if (row.requiredCommitIndex > firstIndex) waiting.push(row);
  return {
    row,
    firstIndex,
    lastIndex: row.after.index - 1,
    runStart: previous?.runStart ?? firstIndex,
    logStartBefore,
    logStartAfter: Math.max(logStartBefore, row.logStartAfter),
    waiting,
  };
}

/**
 * Returns the lowest index to which a restore is exact, given the log start at the target. Returns `Infinity` if the
 * archive has a gap at or after that log start. Objects that end before the log start are ignored, because the restored
 * log does not contain their records.
 */
function exactFrom({ runStart, waiting }: Link, logStart: number): number {
  if (logStart < runStart) return Number.POSITIVE_INFINITY;
  return waiting.find(({ after }) => after.index > logStart)?.requiredCommitIndex ?? 0;
}
