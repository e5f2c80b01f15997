/**
 * A *skip entry* is a placeholder for consecutive entries of one term that were dropped from a sparse segment. Its
 * header has the index and base offset of the first dropped entry. Its payload says where the log continues, so that a
 * scan can still tell dropped entries from a missing frame:
 *
 *     next index u64 · next offset u64 · required commit index u64 · flags u32 (1: lost)
 *
 * Reads by index return a skip entry like any other, and it is included when a log is copied. But it is never appended
 * or replayed. The state changes made by the dropped entries are recorded only in the next segment's `.side` file.
 */
import { assert, ENTRY_TYPE, getU32, getU64, putU32, putU64, unsupportedFormat } from "#base";
import type { Entry } from "#base";
import type { Cursor } from "./cursor.ts";

export interface SkipCause {
  /**
   * The commit index that the server had when it dropped the entries. Every record in those entries was removed by an
   * entry at or before this index, so a replica that has committed this index no longer needs the records.
   */
  readonly requiredCommitIndex: number;
  /** True if the entries were lost and an operator has accepted the loss. They may then have contained live records. */
  readonly isLost: boolean;
}

export interface Skip extends SkipCause {
  /** The index and the base offset of the entry after the skipped ones. */
  readonly nextIndex: number;
  readonly nextOffset: number;
}

export const SKIP_PAYLOAD_BYTES = 28;
const LOST = 1;

export function isSkip({ type }: Pick<Entry, "type">): boolean {
  return type === ENTRY_TYPE.skip;
}

/**
 * Builds the skip entry that replaces the entries between `from` and `to`, all of which must have the term `to.term`.
 * `to.appendedAt` may be earlier than the last entry's real timestamp, because a merge does not read the entries that
 * it drops.
 */
export function skipBetween(
  from: Pick<Cursor, "index" | "offset">,
  to: Cursor,
  { requiredCommitIndex, isLost }: SkipCause,
): Entry {
  assert(to.index > from.index && to.offset >= from.offset, "a skip has at least one entry");
  const payload = new Uint8Array(SKIP_PAYLOAD_BYTES);
  putU64(payload, 0, to.index);
  putU64(payload, 8, to.offset);
  putU64(payload, 16, requiredCommitIndex);
  putU32(payload, 24, isLost ? LOST : 0);
  const { index, offset: baseOffset } = from;
  const { term, appendedAt } = to;
  return { index, term, type: ENTRY_TYPE.skip, baseOffset, appendedAt, recordCount: 0, payload };
}

/** Throws `UNSUPPORTED_FORMAT` if the payload is malformed. */
export function decodeSkip({ index, baseOffset, payload }: Entry): Skip {
  if (payload.length === SKIP_PAYLOAD_BYTES) {
    const nextIndex = getU64(payload, 0);
    const nextOffset = getU64(payload, 8);
    const flags = getU32(payload, 24);
    if (nextIndex > index && nextOffset >= baseOffset && flags <= LOST) {
      return {
        nextIndex,
        nextOffset,
        requiredCommitIndex: getU64(payload, 16),
        isLost: flags === LOST,
      };
    }
  }
  throw unsupportedFormat(`the skip entry at index ${index} is malformed`);
}

/** The index after an entry or, for a skip, after the last entry that it replaces. */
export function indexAfter(entry: Entry): number {
  return isSkip(entry) ? decodeSkip(entry).nextIndex : entry.index + 1;
}

/**
 * Clips a skip entry so that it does not extend past `end`, the end of a segment (see `clipped`). If the result ends
 * exactly there, its timestamp is set to `end.appendedAt`.
 */
export function clippedToSegment(entry: Entry, from: Cursor, end: Cursor): Entry {
  const part = clipped(entry, from, end);
  const isLast = isSkip(part) && indexAfter(part) === end.index;
  return isLast ? { ...part, appendedAt: end.appendedAt } : part;
}

/**
 * Shortens a skip entry so that it covers only entries between `from` and `to`. Other entry types are returned
 * unchanged. Servers merge segments at different times, so a skip entry from another server can extend beyond the
 * requested range.
 *
 * A skip entry stores offsets only for its two ends, so the caller must supply those at `from` and `to`. If they are
 * inconsistent with the entry, it is returned unchanged, and then fails the caller's check that the log is contiguous.
 */
export function clipped(entry: Entry, from: Pick<Cursor, "index" | "offset">, to?: Cursor): Entry {
  if (!isSkip(entry)) return entry;
  const skip = decodeSkip(entry);
  const { index, baseOffset, term, appendedAt } = entry;
  const ownEnd = { index: skip.nextIndex, offset: skip.nextOffset, term, appendedAt };
  const start = from.index > index ? from : { index, offset: baseOffset };
  const end = to !== undefined && to.index < ownEnd.index ? { ...to, term } : ownEnd;
  const fits =
    start.index < end.index &&
    baseOffset <= start.offset &&
    start.offset <= end.offset &&
    end.offset <= ownEnd.offset;
  return fits ? skipBetween(start, end, skip) : entry;
}
