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
  /** The first index of the gap-free sequence of objects that this link belongs to. */
  readonly runStart: number;
  /** The log start index before this link's first entry, and after its last entry. */
  readonly logStartBefore: number;
  readonly logStartAfter: number;
  /**
   * The objects up to and including this one whose `requiredCommitIndex` is above `firstIndex`. They lack records that
   * a later entry removed. A restore that reads such an object is exact only if it continues to that
   * `requiredCommitIndex`.
   *
   * An object is omitted if a later object has an equal or higher `requiredCommitIndex`, because the later object is
   * then at least as restrictive.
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

  /** Returns the link that contains entry `index`. If no link does, returns the first link after that index. */
  from(index: number): Link | undefined {
    const { links } = this;
    return links[firstIndexWhere(links.length, (at) => (links[at] as Link).lastIndex >= index)];
  }

  with(index: number): Link | undefined {
    const link = this.from(index);
    return link !== undefined && link.firstIndex <= index ? link : undefined;
  }

  /** Returns the log start index that was in effect after entry `index`, which must be in `link`. */
  async logStartAt(link: Link, index: number): Promise<number> {
    const { lastIndex, logStartBefore, logStartAfter } = link;
    if (index === lastIndex || logStartBefore === logStartAfter) return logStartAfter;
    const starts = await this.#logStartsIn(link);
    return starts.findLast((each) => each.index <= index)?.start ?? logStartBefore;
  }

  /**
   * Whether a restore to entry `index` in `link` would contain every record that was live at that entry. `logStart` is
   * the log start index after that entry.
   */
  isExact(link: Link, index: number, logStart: number): boolean {
    return index >= exactFrom(link, logStart);
  }

  /**
   * The last link that contains an exact restore target. Testing each link's last entry is enough. The log start never
   * decreases, so if one entry of a link is an exact target, all later entries of that link are too.
   */
  get lastExact(): Link | undefined {
    return this.links.findLast((link) => this.isExact(link, link.lastIndex, link.logStartAfter));
  }

  /**
   * Returns the ranges of indexes at which a restore reproduces the log exactly. The objects' footers are usually
   * enough to determine them. If a range may begin at an entry that advanced the log start, the object is downloaded to
   * find that entry.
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

  /**
   * Returns the first index in `link` at which a restore reproduces the log exactly. The same then holds for all later
   * indexes in `link`, because the log start never decreases.
   */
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
   * Finds the index of the last entry appended at or before `timeMs`, or 0 if there is none. `isCertain` is false if
   * the true answer may be a later entry: one in a gap, inside a sparse pack, or beyond the end of the archive.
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
 * Returns the lowest target index at which a restore has all live records, given the log start at the target. Returns
 * `Infinity` if the archive has a gap between that log start and this link. Objects that end before the log start are
 * ignored, because the restored log does not contain their records.
 */
function exactFrom({ runStart, waiting }: Link, logStart: number): number {
  if (logStart < runStart) return Number.POSITIVE_INFINITY;
  return waiting.find(({ after }) => after.index > logStart)?.requiredCommitIndex ?? 0;
}
