import { firstIndexWhere } from "#base";
import type { Cursor, IndexRange } from "#storage/log";
import type { Head } from "../catalog/head.ts";
import type { Page } from "../catalog/pages.ts";
import { isSparse } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";

/**
 * The minimum size that `bytesIn` assumes for an entry. Emptied entries take only a few bytes in a pack, which
 * understates the cost of reading them, because each one must still be unpacked.
 */
const ENTRY_BYTES_MIN = 64;

/**
 * Looks up packs by entry index in one version of the catalog. If the catalog has a gap below the log start, the packs
 * before that gap are ignored.
 */
export class ListedPacks {
  readonly head: Head;
  readonly pages: readonly Page[];
  readonly rows: readonly Row[];
  /**
   * The lowest index that the archive is expected to contain. Earlier entries are below the log start and no longer
   * needed. From this index on, a gap in the packs means that entries are lost.
   */
  readonly firstIndex: number;

  constructor(head: Head, pages: readonly Page[]) {
    const all = [...pages.flatMap(({ rows }) => rows), ...head.rows];
    const logStart = all.at(-1)?.logStartAfter ?? 0;
    const first = all.findLastIndex(
      ({ before }, at) => before.index <= logStart && before.index !== all[at - 1]?.after.index,
    );
    this.head = head;
    this.pages = pages;
    this.rows = all.slice(Math.max(0, first));
    this.firstIndex = all[first]?.before.index ?? 0;
  }

  /** The gaps between the packs, and the packs that the leader has found lost or damaged. */
  get missing(): IndexRange[] {
    const lost = new Set(this.head.lostPacks);
    const ranges: IndexRange[] = [];
    let end = this.firstIndex;
    for (const { before, after } of this.rows) {
      if (before.index > end) ranges.push({ from: end, to: before.index });
      if (lost.has(before.index)) ranges.push({ from: before.index, to: after.index });
      end = after.index;
    }
    return ranges;
  }

  /** Returns the pack that contains entry `index`. If no pack does, returns the first pack after that index. */
  from(index: number): Row | undefined {
    const { rows } = this;
    return rows[firstIndexWhere(rows.length, (at) => (rows[at] as Row).after.index > index)];
  }

  /**
   * Estimates the size of a range of entries from the mean entry size of each pack. `Infinity` unless intact packs hold
   * the whole range.
   */
  bytesIn({ from, to }: IndexRange): number {
    let bytes = 0;
    for (let next = from; next < to;) {
      const row = this.from(next);
      if (row === undefined || row.before.index > next) return Infinity;
      if (this.head.lostPacks.includes(row.before.index)) return Infinity;
      const meanBytes = row.sectionBytes.log / (row.after.index - row.before.index);
      const count = Math.min(to, row.after.index) - next;
      bytes += count * (isSparse(row) ? meanBytes : Math.max(meanBytes, ENTRY_BYTES_MIN));
      next += count;
    }
    return bytes;
  }

  /** Returns the end position of the newest verified pack whose last entry is at or before `index`. */
  verifiedEndUpTo(index: number): Cursor | undefined {
    const endIndex = Math.min(index + 1, this.head.verifiedEnd);
    return this.rows.findLast(({ after }) => after.index <= endIndex)?.after;
  }

  /**
   * Returns the packs that hold the entries `[fromIndex, endIndex)`. Returns undefined if the range has a gap, or if
   * one of the packs is lost or has not yet been read back after its upload.
   */
  verified(fromIndex: number, endIndex: number): Row[] | undefined {
    if (endIndex > this.head.verifiedEnd) return undefined;
    const rows: Row[] = [];
    for (let next = fromIndex; next < endIndex;) {
      const row = this.from(next);
      if (row === undefined || row.before.index > next) return undefined;
      if (this.head.lostPacks.includes(row.before.index)) return undefined;
      rows.push(row);
      next = row.after.index;
    }
    return rows;
  }
}
