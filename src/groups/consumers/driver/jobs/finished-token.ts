/**
 * The page token of a list of finished jobs. It is `f`, and then `<partition>_<end>_<time>_<index>` for each partition
 * that has more records, separated by dots. The numbers are in base 36, and all but `end` are differences from the
 * previous partition, so that the token of a topic with 1,024 partitions fits into a URL.
 */
import * as baseLimits from "../../../../base/limits.ts";
import { invalidToken } from "./page-builder.ts";

/** The entry that appended a record. The index decides within a millisecond. */
export interface Rank {
  readonly appendedAt: number;
  readonly index: number;
}

export interface Bookmark {
  readonly partition: number;
  /** The records below this offset have not been listed. */
  readonly end: number;
  /** None of them was appended later. */
  readonly bound: Rank;
}

/** The bound of a partition that has not been read. */
export const LATEST: Rank = { appendedAt: baseLimits.dateMsMax, index: 0 };

const START: Bookmark = { partition: 0, end: 0, bound: LATEST };
const BOOKMARK = /^-?[\da-z]{1,11}(_-?[\da-z]{1,11}){3}$/;

export function isLater(one: Rank, other: Rank): boolean {
  return (one.appendedAt - other.appendedAt || one.index - other.index) > 0;
}

/** Without bookmarks, the token is empty, which ends the list. */
export function encodeToken(bookmarks: readonly Bookmark[]): string {
  const parts = bookmarks.map(({ partition, end, bound }, at) => {
    const previous = bookmarks[at - 1] ?? START;
    const { appendedAt, index } = previous.bound;
    return [partition - previous.partition, end, bound.appendedAt - appendedAt, bound.index - index]
      .map((number) => number.toString(36))
      .join("_");
  });
  return parts.length === 0 ? "" : ["f", ...parts].join(".");
}

/** Returns the bookmarks by partition. Throws `INVALID_ARGUMENT`. */
export function decodeToken(token: string): Map<number, Bookmark> {
  const [prefix, ...parts] = token.split(".", baseLimits.topicPartitionsMax + 2);
  const isValid = parts.length > 0 && parts.length <= baseLimits.topicPartitionsMax;
  if (prefix !== "f" || !isValid || !parts.every((part) => BOOKMARK.test(part))) {
    throw invalidToken();
  }
  const bookmarks = new Map<number, Bookmark>();
  let previous = START;
  for (const part of parts) {
    const [step = 0, end = 0, ms = 0, entries = 0] = part
      .split("_")
      .map((digits) => Number.parseInt(digits, 36));
    const { appendedAt, index } = previous.bound;
    const bound = { appendedAt: appendedAt + ms, index: index + entries };
    previous = { partition: previous.partition + step, end, bound };
    bookmarks.set(previous.partition, previous);
  }
  return bookmarks;
}
