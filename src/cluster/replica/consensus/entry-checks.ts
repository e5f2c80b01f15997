/** Validation of entries received from other replicas. */
import { ENTRY_TYPE, FILE_ONLY_TYPES, ProglogError } from "#base";
import type { Entry } from "#base";
import { decodeSkip, isSkip } from "#storage/log";
import type { Message, Raft } from "#cluster/raft";

/**
 * The position that received entries must follow: the index of the preceding entry, and the offset after that entry.
 */
export interface LogEnd {
  readonly index: number;
  readonly nextOffset: number;
}

/**
 * Throws `UNAVAILABLE` unless the entries have consecutive indexes and offsets. If `before` is given, the first entry
 * must directly follow it.
 *
 * Skip entries are allowed here, although the Raft core rejects them in an AppendEntries message. Throws
 * `UNSUPPORTED_FORMAT` if a skip entry is malformed.
 */
export function checkReceived(entries: readonly Entry[], before: LogEnd | undefined): void {
  let index = before?.index;
  let offset = before?.nextOffset;
  for (const entry of entries) {
    const continues =
      (offset === undefined || entry.baseOffset === offset) &&
      (index === undefined || entry.index === index + 1);
    if (!continues || !isWellFormed(entry)) {
      throw new ProglogError(
        "UNAVAILABLE",
        `the received entry ${entry.index} is malformed or does not follow the previous entry`,
      );
    }
    const skip = isSkip(entry) ? decodeSkip(entry) : undefined;
    index = skip ? skip.nextIndex - 1 : entry.index;
    offset = skip ? skip.nextOffset : entry.baseOffset + entry.recordCount;
  }
}

function isWellFormed({ type, recordCount, baseOffset, appendedAt }: Entry): boolean {
  return (
    !FILE_ONLY_TYPES.has(type) &&
    recordCount > 0 === (type === ENTRY_TYPE.records) &&
    Number.isSafeInteger(baseOffset) &&
    Number.isSafeInteger(appendedAt)
  );
}

/**
 * Whether the message is an AppendEntries whose previous index and term match this log. On a mismatch, the Raft core's
 * rejection makes the leader search for the last index at which the logs agree.
 */
export function isSequel(message: Message, log: Pick<Raft, "termAt">): boolean {
  if (message.kind !== "appendEntries") return false;
  return log.termAt(message.previousIndex) === message.previousTerm;
}
