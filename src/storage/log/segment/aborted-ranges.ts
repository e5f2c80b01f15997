import { ENTRY_TYPE, firstIndexWhere, getU32, getU64, putU32, putU64 } from "#base";
import type { Entry } from "#base";
import type { DamagedRange } from "../format/entry.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import { decodeSkip } from "../format/skip-entry.ts";
import { comparePartitions, DEFAULT_PARTITION } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { abortedIn } from "../format/transaction-entry.ts";
import type { AbortedRange } from "../format/transaction-entry.ts";
import { PartitionMap } from "../topics/partition-map.ts";

/**
 * The size of one aborted range in a file: topic id u64 · partition u32 · position u32 · producer id u64 · first offset
 * u64 · offset of the abort marker u64.
 */
export const ABORTED_ROW_BYTES = 40;

/** A row in memory is four numbers. */
const FIELD = { position: 0, producerId: 1, from: 2, to: 3 } as const;
const FIELDS = 4;
const PARTITION_MEMORY_BYTES = 160;

/**
 * Information about skip entries is stored under these made-up partitions of the `default` topic. They cannot collide
 * with real partitions, because `default` has only partition 0.
 */
const GIVEN_UP: PartitionId = { ...DEFAULT_PARTITION, partition: 1 };
const REQUIRED_COMMIT: PartitionId = { ...DEFAULT_PARTITION, partition: 2 };

interface PartitionRows extends PartitionId {
  /** The rows, flattened as `FIELD` describes. They are in log order, and so sorted by the abort marker's offset. */
  readonly numbers: number[];
  /** The length of the longest range, which lets a search stop early. */
  longest: number;
}

/**
 * An index of the transactions that are aborted by entries in one segment. Their batches can be in earlier segments.
 *
 * The index also lists the entries whose content is unknown, because they may have been aborts. These are entries that
 * were damaged when the index was built, and entries replaced by a *lost skip* (a skip entry for data whose loss an
 * operator has accepted). They are stored under the `default` topic, which has no transactions, with entry indexes in
 * place of offsets.
 *
 * Ordinary skip entries need no rows, because they drop an abort only together with the aborted records. Only their
 * highest `requiredCommitIndex` is stored.
 */
export class AbortedRanges {
  readonly #partitions = new PartitionMap<PartitionRows>();
  #rows = 0;
  #requiredCommitIndex = 0;

  get rows(): number {
    return this.#rows;
  }

  /**
   * The commit index at which all records dropped by the segment's skip entries have been removed: the highest
   * `requiredCommitIndex` of those entries. 0 if the segment has no skip entry, and so is not sparse.
   */
  get requiredCommitIndex(): number {
    return this.#requiredCommitIndex;
  }

  get memoryBytes(): number {
    return this.#rows * FIELDS * 8 + this.#partitions.size * PARTITION_MEMORY_BYTES;
  }

  /** The index of the last entry that was damaged, or whose loss an operator has accepted; 0 if there is none. */
  get lastLostIndex(): number {
    return Math.max(this.lastDamagedIndex, (this.givenUp.at(-1)?.to ?? 1) - 1);
  }

  /** The index of the last entry that was damaged when this index was built; 0 if there is none. */
  get lastDamagedIndex(): number {
    return this.#partitions.get(DEFAULT_PARTITION)?.numbers.at(FIELD.to - FIELDS) ?? 0;
  }

  /**
   * The entries whose loss an operator has accepted. Each range has the entry indexes from `from` up to but not
   * including `to`, and the file position of the skip entry that replaces them.
   */
  get givenUp(): (OffsetRange & { readonly position: number })[] {
    const numbers = this.#partitions.get(GIVEN_UP)?.numbers ?? [];
    return Array.from({ length: numbers.length / FIELDS }, (_, row) => ({
      from: numbers[row * FIELDS + FIELD.from] as number,
      to: numbers[row * FIELDS + FIELD.to] as number,
      position: numbers[row * FIELDS + FIELD.position] as number,
    }));
  }

  /** Indexes the entry that is stored at the file position `position`. Call this for each entry in log order. */
  note(entry: Entry, position: number): void {
    if (entry.type === ENTRY_TYPE.skip) this.#noteSkip(entry, position);
    if (entry.type !== ENTRY_TYPE.transaction) return;
    for (const range of abortedIn(entry)) this.#add(range, position);
  }

  #noteSkip(entry: Entry, position: number): void {
    const { requiredCommitIndex, isLost, nextIndex: to } = decodeSkip(entry);
    this.#requiredCommitIndex = Math.max(this.#requiredCommitIndex, requiredCommitIndex, 1);
    if (isLost) this.#add({ ...GIVEN_UP, producerId: 0, from: entry.index, to }, position);
  }

  /** Adds the damage that the scan of the segment has found, in order. */
  noteDamage(damage: readonly Pick<DamagedRange, "fromIndex" | "toIndex" | "position">[]): void {
    for (const { fromIndex: from, toIndex: to, position } of damage) {
      if (to >= from) this.#add({ ...DEFAULT_PARTITION, producerId: 0, from, to }, position);
    }
  }

  /** The aborted offset ranges of a partition that overlap `wanted`, ordered by the offset of their abort marker. */
  within(id: PartitionId, wanted: OffsetRange): AbortedRange[] {
    const rows = this.#partitions.get(id);
    if (rows === undefined) return [];
    const { topicId, partition, numbers, longest } = rows;
    const found: AbortedRange[] = [];
    for (let at = firstEndingAfter(numbers, wanted.from); at < numbers.length; at += FIELDS) {
      const from = numbers[at + FIELD.from] as number;
      const to = numbers[at + FIELD.to] as number;
      if (to - longest >= wanted.to) break;
      const producerId = numbers[at + FIELD.producerId] as number;
      if (from < wanted.to) found.push({ topicId, partition, producerId, from, to });
    }
    return found;
  }

  /** Removes all rows at or after a file position. */
  cut(position: number): void {
    for (const { numbers } of this.#partitions) {
      while ((numbers.at(FIELD.position - FIELDS) ?? -1) >= position) {
        numbers.length -= FIELDS;
        this.#rows -= 1;
      }
    }
  }

  #add(range: AbortedRange, position: number): void {
    const { topicId, partition, producerId, from, to } = range;
    let rows = this.#partitions.get(range);
    if (rows === undefined) {
      rows = { topicId, partition, numbers: [], longest: 0 };
      this.#partitions.set(range, rows);
    }
    rows.numbers.push(position, producerId, from, to);
    rows.longest = Math.max(rows.longest, to - from);
    this.#rows += 1;
  }

  encode(): Uint8Array {
    const requiredCommitIndex =
      this.#requiredCommitIndex > 0
        ? [{ ...REQUIRED_COMMIT, numbers: [0, 0, 0, this.#requiredCommitIndex] }]
        : [];
    const bytes = new Uint8Array((this.#rows + requiredCommitIndex.length) * ABORTED_ROW_BYTES);
    let end = 0;
    for (const { topicId, partition, numbers } of [...this.#partitions, ...requiredCommitIndex]) {
      for (let at = 0; at < numbers.length; at += FIELDS, end += ABORTED_ROW_BYTES) {
        putU64(bytes, end, topicId);
        putU32(bytes, end + 8, partition);
        putU32(bytes, end + 12, numbers[at + FIELD.position] as number);
        putU64(bytes, end + 16, numbers[at + FIELD.producerId] as number);
        putU64(bytes, end + 24, numbers[at + FIELD.from] as number);
        putU64(bytes, end + 32, numbers[at + FIELD.to] as number);
      }
    }
    return bytes;
  }

  /** Adds complete rows in the format of `encode`, in order. */
  addEncoded(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; at += ABORTED_ROW_BYTES) {
      const range = {
        topicId: getU64(bytes, at),
        partition: getU32(bytes, at + 8),
        producerId: getU64(bytes, at + 16),
        from: getU64(bytes, at + 24),
        to: getU64(bytes, at + 32),
      };
      if (comparePartitions(range, REQUIRED_COMMIT) === 0) {
        this.#requiredCommitIndex = Math.max(this.#requiredCommitIndex, range.to);
      } else {
        this.#add(range, getU32(bytes, at + 12));
      }
    }
  }
}

/** The index in `numbers` of the first row whose abort marker is after `offset`. */
function firstEndingAfter(numbers: readonly number[], offset: number): number {
  const endsAfter = (row: number): boolean => (numbers[row * FIELDS + FIELD.to] as number) > offset;
  return firstIndexWhere(numbers.length / FIELDS, endsAfter) * FIELDS;
}
