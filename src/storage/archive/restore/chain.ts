/**
 * Determines which indexes of an archive can be restored exactly. The entries up to an index do not always reproduce
 * the log at that time: a later removal may have emptied their batches, and retention or a gap may have taken entries
 * that its log start still needs.
 *
 * For example, entry 150 removes the records of entry 40, and the log empties that batch before it is packed. The pack
 * then *needs* 150. A restore to index 100 would lack records that the log had at that time, so it is rejected. From
 * 150 on they are removed anyway, and a restore is exact.
 *
 * A sparse pack has no state between its ends. It needs at least its last index, so none of its earlier indexes is
 * exact.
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

/** An object, with the indexes for which it is used. A tail object can begin earlier. */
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
   * The objects up to this link whose `requiredCommitIndex` has not been reached yet. An object with a higher
   * `requiredCommitIndex` supersedes earlier objects.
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

  /** Throws `DATA_LOSS` if the rows contradict each other. */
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
   * The last link whose end is exact. Within a link, the index and the log start only grow, so a
   * link with any exact entry is exact at its end.
   */
  get lastExact(): Link | undefined {
    return this.links.findLast((link) => this.isExact(link, link.lastIndex, link.logStartAfter));
  }

  /** All exact indexes. Reads an object only if a log start entry inside it determines where the exact range begins. */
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

/** Only a pack can follow a gap, and only a tail object can overlap. */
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
 * The index from which a restore with this log start is exact; infinite if a gap has entries that
 * it needs. Objects that end before the log start do not count, because their records are deleted
 * at the target.
 */
function exactFrom({ runStart, waiting }: Link, logStart: number): number {
  if (logStart < runStart) return Number.POSITIVE_INFINITY;
  return waiting.find(({ after }) => after.index > logStart)?.requiredCommitIndex ?? 0;
}
