import { firstIndexWhere, getU32, getU64 } from "#base";
import { decodeSideHead, SIDE_HEAD_BYTES } from "../format/side-file.ts";
import { comparePartitions } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { hasTopics, STATE_HEAD_BYTES } from "../topics/log-state.ts";
import {
  readTopicRow,
  ROW,
  TOPIC_ROWS,
  topicRowCount,
  transactionsIn,
} from "../topics/table-layout.ts";
import type { TopicRow } from "../topics/table-layout.ts";
import type { TransactionSummary } from "../topics/transaction-table.ts";

/** How many bytes of the `.side` file are read at a time while searching for a partition's row. */
const BLOCK_BYTES = 4096;
const CONFIGURATION_BYTES_AT = 92;

/** The row for a partition that had not been added to its topic yet. */
const NOT_YET: TopicRow = { nextOffset: 0, appendedBytes: 0 };

/**
 * The block of rows at which to start searching a topic table. Each search sets it to the block of the row that it finds.
 * A partition has nearly the same row number in every `.side` file, so searching another file usually reads only that block.
 */
export interface RowHint {
  block?: number;
}

/** Reads a block of a `.side` file. All searches of a file use the same blocks, so a cache can identify them by position. */
export type ReadBlock = (position: number, length: number) => Promise<Uint8Array>;

/**
 * Looks up a partition in the topic table of a `.side` file, without reading the whole file. Returns undefined if the
 * topic is not in the table, or if the file's header is damaged. Only the header's checksum is verified, so the row may
 * be corrupt, and callers must verify anything that they derive from it.
 */
export async function findTopicRow(
  read: ReadBlock,
  id: PartitionId,
  hint: RowHint,
): Promise<TopicRow | undefined> {
  const found = await findRow(read, id, hint);
  if (found !== undefined || id.partition === 0) return found;
  return (await findRow(read, { topicId: id.topicId, partition: 0 }, hint)) && NOT_YET;
}

async function findRow(
  read: ReadBlock,
  id: PartitionId,
  hint: RowHint,
): Promise<TopicRow | undefined> {
  const head = await read(0, BLOCK_BYTES);
  if (decodeSideHead(head.subarray(0, SIDE_HEAD_BYTES)) === undefined) return undefined;
  // The first block has the whole table, unless there are more than about 70 partitions.
  const bytesAt = async (position: number, length: number): Promise<Uint8Array> =>
    position + length <= head.length
      ? head.subarray(position, position + length)
      : read(position, length);
  const stateAt = SIDE_HEAD_BYTES + getU32(head, CONFIGURATION_BYTES_AT);
  const rowsAt = stateAt + STATE_HEAD_BYTES + TOPIC_ROWS.headBytes;
  const state = await bytesAt(stateAt, rowsAt - stateAt);
  if (!hasTopics(state)) return undefined;
  const { rowBytes } = TOPIC_ROWS;
  const blockRows = Math.floor(BLOCK_BYTES / rowBytes);
  const rows = topicRowCount(state.subarray(STATE_HEAD_BYTES));
  let low = 0;
  let high = Math.ceil(rows / blockRows);
  const first = Math.min(hint.block ?? high >>> 1, high - 1);
  for (let middle = first; low < high; middle = (low + high) >>> 1) {
    const from = middle * blockRows;
    const length = Math.min(blockRows, rows - from) * rowBytes;
    const block = await bytesAt(rowsAt + from * rowBytes, length);
    const count = Math.floor(block.length / rowBytes);
    if (count === 0) return undefined;
    if (comparePartitions(readTopicRow(block, 0), id) > 0) {
      high = middle;
    } else if (comparePartitions(readTopicRow(block, (count - 1) * rowBytes), id) < 0) {
      low = middle + 1;
    } else {
      hint.block = middle;
      for (let row = 0; row < count; row++) {
        const found = readTopicRow(block, row * rowBytes);
        if (comparePartitions(found, id) === 0) return found;
      }
      return undefined;
    }
  }
  return undefined;
}

/** Random access to the rows of an encoded topic table, without decoding the whole table. */
export class TopicRows {
  readonly #topics: Uint8Array;
  readonly count: number;
  /** The row after the last one found. Scans look up partitions in order, and so need no binary search. */
  #expected = 0;

  constructor(topics: Uint8Array) {
    this.#topics = topics;
    this.count = topics.length === 0 ? 0 : topicRowCount(topics);
  }

  get encoded(): Uint8Array {
    return this.#topics;
  }

  get transactions(): TransactionSummary {
    return transactionsIn(this.#topics);
  }

  at(row: number): PartitionId & TopicRow {
    return readTopicRow(this.#topics, TOPIC_ROWS.headBytes + row * TOPIC_ROWS.rowBytes);
  }

  *[Symbol.iterator](): Generator<PartitionId & TopicRow, void> {
    for (let row = 0; row < this.count; row++) yield this.at(row);
  }

  /** Returns the partition's row, or undefined if its topic is not in the table. */
  find(id: PartitionId): TopicRow | undefined {
    const found = this.#find(id);
    if (found !== undefined || id.partition === 0) return found;
    return this.#find({ topicId: id.topicId, partition: 0 }) && NOT_YET;
  }

  #find(id: PartitionId): TopicRow | undefined {
    const at = this.#isAt(this.#expected, id)
      ? this.#expected
      : firstIndexWhere(this.count, (row) => this.#compare(row, id) >= 0);
    if (!this.#isAt(at, id)) return undefined;
    this.#expected = at + 1;
    return this.at(at);
  }

  #isAt(row: number, id: PartitionId): boolean {
    return row < this.count && this.#compare(row, id) === 0;
  }

  /** Like `comparePartitions`, without decoding the row. */
  #compare(row: number, { topicId, partition }: PartitionId): number {
    const at = TOPIC_ROWS.headBytes + row * TOPIC_ROWS.rowBytes;
    const bytes = this.#topics;
    return getU64(bytes, at) - topicId || getU32(bytes, at + ROW.partition) - partition;
  }
}
