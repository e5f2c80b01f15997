/** The byte layout of an encoded `TopicTable`, and functions that access it without decoding the whole table. */
import { getU32, getU64, putU32 } from "#base";
import type { PartitionId } from "../format/topic-entry.ts";
import { erasuresStart } from "./erasures.ts";
import { summaryAtEnd } from "./transaction-table.ts";
import type { TransactionSummary } from "./transaction-table.ts";

export const VERSION = 1;
export const HEAD_BYTES = 16;
export const FLAGS = { incomplete: 1, erasures: 2, transactions: 4, placeholder: 8 } as const;
export const ROW_BYTES = 48;
/** The positions of fields in a row. It begins with the topic's id. */
export const ROW = {
  partition: 8,
  lastAppendedAt: 12,
  lowestOffset: 16,
  nextOffset: 24,
  appendedBytes: 32,
  removedBytes: 40,
} as const;
export const TOPIC_BYTES = 16;

/** The layout of the rows, for searches in a file that is not read as a whole. */
export const TOPIC_ROWS: { readonly headBytes: number; readonly rowBytes: number } = {
  headBytes: HEAD_BYTES,
  rowBytes: ROW_BYTES,
};

/** Decodes the partition row at byte position `at`. */
export function readTopicRow(bytes: Uint8Array, at: number): PartitionId & TopicRow {
  return {
    topicId: getU64(bytes, at),
    partition: getU32(bytes, at + ROW.partition),
    nextOffset: getU64(bytes, at + ROW.nextOffset),
    appendedBytes: getU64(bytes, at + ROW.appendedBytes),
  };
}

/** A partition's next offset and cumulative size as of the start of a segment. */
export interface TopicRow {
  readonly nextOffset: number;
  readonly appendedBytes: number;
}

/** The flags of an encoded table. */
export function flagsOfTable(bytes: Uint8Array): {
  readonly isIncomplete: boolean;
  readonly hasErasures: boolean;
  readonly hasTransactions: boolean;
  /** Whether the table is only a substitute for one that was lost. See `asPlaceholder`. */
  readonly isPlaceholder: boolean;
} {
  const flags = bytes.length < HEAD_BYTES ? 0 : getU32(bytes, 12);
  return {
    isIncomplete: (flags & FLAGS.incomplete) !== 0,
    hasErasures: (flags & FLAGS.erasures) !== 0,
    hasTransactions: (flags & FLAGS.transactions) !== 0,
    isPlaceholder: (flags & FLAGS.placeholder) !== 0,
  };
}

/**
 * Marks an encoded topic table as a placeholder for one that was lost. A placeholder must not be used as the starting
 * state for replaying entries.
 */
export function asPlaceholder(encoded: Uint8Array): Uint8Array {
  const bytes = encoded.length === 0 ? new Uint8Array(HEAD_BYTES) : encoded.slice();
  putU32(bytes, 0, VERSION);
  putU32(bytes, 12, getU32(bytes, 12) | FLAGS.placeholder);
  return bytes;
}

/** The summary of the transactions in an encoded table. */
export function transactionsIn(bytes: Uint8Array): TransactionSummary {
  const { hasErasures, hasTransactions } = flagsOfTable(bytes);
  if (!hasTransactions) return { headBytes: 0, oldestOpenIndex: undefined };
  const end = hasErasures ? erasuresStart(bytes) : bytes.length;
  return summaryAtEnd(bytes.subarray(0, end));
}

/** The number of partitions in an encoded table. */
export function topicRowCount(head: Uint8Array): number {
  return getU32(head, 8);
}
