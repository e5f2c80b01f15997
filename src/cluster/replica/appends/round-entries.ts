import { encodeParts, ENTRY_TYPE, offsetsOf, partsOf } from "#storage/log";
import type { EntryType, Partition, TopicPart } from "#storage/log";
import type { NewEntry } from "#cluster/raft";
import * as limits from "../limits.ts";
import type { ProducerBatch } from "../producers/codec.ts";
import { isDefault } from "../target-partition.ts";
import type { TargetPartition } from "../target-partition.ts";

/**
 * The entries that a round has decided and the log does not have yet, and where the log ends with them.
 * Only this class chooses the type of entry for a batch that is appended:
 *
 * - A batch for `default` is an entry of the type `records`, as in release 0.1.0. The header of every
 *   entry, of whichever type, has the next offset of `default`.
 * - Batches for other topics are the parts of an entry of the type `topicRecords`. That entry stays *open* for further
 *   parts, because one entry for many small batches costs less than one for each. Any other entry closes it first, so
 *   entries appear in the log in decision order.
 */
export class RoundEntries {
  #appendedAt = 0;
  #lastClosedIndex = 0;
  #nextDefaultOffset = 0;
  /** The next offsets of the other partitions that have batches here. */
  readonly #nextOffsets = new Map<Partition, number>();
  #closed: NewEntry[] = [];

  #openParts: TopicPart[] = [];
  #openBytes = 0;
  /**
   * All parts of an entry have the same producer, or none. `ProducerTable` orders producers by the
   * index of their last entry, and two with the same index would have no order.
   */
  #openProducerId: number | undefined;

  /**
   * The payloads of the round from `#firstIndex` on, including those that `take` has removed: the log cannot return
   * them before they are written.
   */
  #payloads: Uint8Array[] = [];
  #firstIndex = 0;

  /** Begins a round after the entry at `lastIndex`. All its entries have the time `appendedAt`. */
  begin(lastIndex: number, nextDefaultOffset: number, appendedAt: number): void {
    this.#lastClosedIndex = lastIndex;
    this.#firstIndex = lastIndex + 1;
    this.#nextDefaultOffset = nextDefaultOffset;
    this.#appendedAt = appendedAt;
  }

  /** Ends the round, and drops the entries that were not taken. */
  end(): void {
    this.#closed = [];
    this.#openParts = [];
    this.#openBytes = 0;
    this.#nextOffsets.clear();
    this.#payloads = [];
  }

  get lastClosedIndex(): number {
    return this.#lastClosedIndex;
  }

  /** The last index, including the open entry. */
  get lastIndex(): number {
    return this.#lastClosedIndex + (this.#openParts.length === 0 ? 0 : 1);
  }

  nextOffset(partition: TargetPartition): number {
    if (isDefault(partition)) return this.#nextDefaultOffset;
    return this.#nextOffsets.get(partition) ?? partition.nextOffset;
  }

  /** The size up to which single records are packed into one batch, if the round has `remainingBytes` left. */
  packedBytesMax(partition: TargetPartition, remainingBytes: number): number {
    return isDefault(partition) ? remainingBytes : limits.topicEntryBytes;
  }

  /**
   * Returns the index of the entry that will have the next batch. Closes the open entry if the
   * batch cannot be a part of it.
   */
  prepareBatch(partition: TargetPartition, bytes: number, producerId: number | undefined): number {
    const joins =
      !isDefault(partition) &&
      this.#openProducerId === producerId &&
      this.#openBytes + bytes <= limits.topicEntryBytes;
    if (!joins) this.#closeOpen();
    return this.#lastClosedIndex + 1;
  }

  /** Adds a batch that begins at `nextOffset`, after `prepareBatch`. */
  addBatch(
    partition: TargetPartition,
    batch: Uint8Array,
    recordCount: number,
    producerId: number | undefined,
  ): void {
    if (isDefault(partition)) {
      this.#close(ENTRY_TYPE.records, batch, recordCount);
      return;
    }
    this.#openParts.push({ topicId: partition.topicId, partition: partition.partition, batch });
    this.#openBytes += batch.length;
    this.#openProducerId = producerId;
    this.#nextOffsets.set(partition, offsetsOf(batch).to);
  }

  /**
   * Adds batches for several partitions as one entry, so that all are committed or none. `offsets` are the partitions'
   * next offsets after these batches.
   */
  addAtomic(parts: readonly TopicPart[], offsets: ReadonlyMap<Partition, number>): void {
    for (const [partition, nextOffset] of offsets) this.#nextOffsets.set(partition, nextOffset);
    this.add(ENTRY_TYPE.topicRecords, encodeParts(parts));
  }

  /** Adds an entry that has no records of `default`. */
  add(type: EntryType, payload: Uint8Array): void {
    this.#closeOpen();
    this.#close(type, payload, 0);
  }

  /** Removes the entries. The caller must pass them to the log before it asks for an offset again. */
  take(): readonly NewEntry[] {
    this.#closeOpen();
    const entries = this.#closed;
    if (entries.length === 0) return NO_ENTRIES;
    this.#closed = [];
    this.#nextOffsets.clear();
    return entries;
  }

  /** The bytes of a producer's batch, if a closed entry of this round has it. */
  batchOf(
    partition: TargetPartition,
    { index, baseOffset }: ProducerBatch,
  ): Uint8Array | undefined {
    const payload = this.#payloads[index - this.#firstIndex];
    if (payload === undefined || isDefault(partition)) return payload;
    const found = partsOf(payload).find(
      (part) =>
        part.topicId === partition.topicId &&
        part.partition === partition.partition &&
        offsetsOf(part.batch).from === baseOffset,
    );
    return found?.batch;
  }

  #closeOpen(): void {
    if (this.#openParts.length === 0) return;
    this.#close(ENTRY_TYPE.topicRecords, encodeParts(this.#openParts), 0);
    this.#openParts = [];
    this.#openBytes = 0;
  }

  #close(type: EntryType, payload: Uint8Array, recordCount: number): void {
    const baseOffset = this.#nextDefaultOffset;
    this.#closed.push({ type, baseOffset, appendedAt: this.#appendedAt, recordCount, payload });
    this.#payloads.push(payload);
    this.#lastClosedIndex += 1;
    this.#nextDefaultOffset += recordCount;
  }
}

const NO_ENTRIES: readonly NewEntry[] = [];
