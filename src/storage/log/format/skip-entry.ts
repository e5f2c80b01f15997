/**
 * A *skip* stands for consecutive entries of one term that a sparse segment no longer has. Its header has
 * the index and the base offset of the first of them. Its payload says where the log continues, so that a
 * scan still notices a missing frame:
 *
 *     next index u64 · next offset u64 · required commit index u64 · flags u32 (1: lost)
 *
 * Reads by index return a skip like an entry, and copies of a log pass it on. But it is never appended or replayed: the
 * effect of its entries on the state is recorded only in the `.side` file of the next segment.
 */
import { assert, ENTRY_TYPE, getU32, getU64, putU32, putU64, unsupportedFormat } from "#base";
import type { Entry } from "#base";
import type { Cursor } from "./cursor.ts";

export interface SkipCause {
  /** The commit index of the server that dropped the entries. All their records were removed by then. */
  readonly requiredCommitIndex: number;
  /** Whether an operator has given up the entries as lost, in which case they may have contained live records. */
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
 * The skip for the entries between two positions, which all have the term of `to`. A merge does not read
 * the entries that it drops, so `to.appendedAt` need only be a lower bound on the time of the last entry.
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

/** Like `clipped`, for the end of a segment. A skip that ends there gets the exact time of that end. */
export function clippedToSegment(entry: Entry, from: Cursor, end: Cursor): Entry {
  const part = clipped(entry, from, end);
  const isLast = isSkip(part) && indexAfter(part) === end.index;
  return isLast ? { ...part, appendedAt: end.appendedAt } : part;
}

/**
 * Clips a skip to the range between two positions. Any other entry is returned unchanged. Servers merge at different
 * times, so a skip from another server can begin before the entries that were asked for, and end after them. Only the
 * caller knows the offsets at these positions. If they contradict the skip, it is returned unchanged, and the caller's
 * check that it continues the log fails.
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
