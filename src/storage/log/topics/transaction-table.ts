import {
  batchHasGaps,
  batchProducerId,
  FieldReader,
  FieldWriter,
  getU32,
  getU64,
  isMarkerBatch,
  isTransactionalBatch,
  type ProglogError,
  UsageBySubject,
  textFieldBytes,
  unsupportedFormat,
} from "#base";
import type { Entry, ProducerIdentity, TransactionResult } from "#base";
import { offsetsOf, partsStart } from "../format/topic-entry.ts";
import type { PartitionId, TopicPart } from "../format/topic-entry.ts";
import {
  decodeTransaction,
  NEW_PRODUCER_ID,
  readPartition,
  readProducer,
  writePartition,
  writeProducer,
} from "../format/transaction-entry.ts";
import type { TransactionEnd, TransactionInit } from "../format/transaction-entry.ts";
import { PartitionMap } from "./partition-map.ts";

/** The row of a transactional id. Later entries change it in place. */
export interface TransactionRow {
  readonly transactionalId: string;
  /** The subject (authenticated identity) that owns the transactional id, or "" if there is none. */
  readonly owner: string;
  readonly producer: ProducerIdentity;
  /** The previous producer id and epoch of this transactional id, as recorded in its latest `init` or `end` entry. */
  readonly previous: ProducerIdentity | undefined;
  readonly timeoutMs: number;
  /** Whether the last transaction committed or aborted. Undefined if none has ended since the last `init` entry. */
  readonly lastResult: TransactionResult | undefined;
  readonly open: OpenTransaction | undefined;
}

export interface OpenTransaction {
  /**
   * The index of the entry that opened the transaction. It is unique among the transactions of one transactional id.
   */
  readonly firstIndex: number;
  /** The append time of the entry that opened the transaction. */
  readonly startedAt: number;
  /** The partitions in the transaction, excluding those of deleted topics. */
  readonly partitions: Iterable<OpenPartition> & Pick<PartitionMap<OpenPartition>, "get" | "size">;
  /**
   * The encoded consumer group offsets that the transaction will commit: one item per `offsets` entry, oldest first.
   */
  readonly offsets: readonly Uint8Array[];
  /** The total size of `offsets`, in bytes. */
  readonly offsetBytes: number;
}

/** A partition that was added to an open transaction. */
export interface OpenPartition extends PartitionId {
  /** The number of offsets that the transaction's batches occupy in this partition; 0 before its first batch. */
  readonly records: number;
  /**
   * The offset of the transaction's first record in this partition, and the offset after its last record there. Both
   * are 0 until the transaction writes to the partition.
   */
  readonly firstOffset: number;
  readonly endOffset: number;
}

/**
 * Per-partition offset counters. They exist once a partition has had a transactional batch, a transaction marker or a
 * gap batch.
 */
export interface PartitionCounts extends PartitionId {
  /** The total number of offsets ever taken by markers, aborted records and gap batches in the partition. */
  readonly hiddenOffsets: number;
  /** The offset after the partition's last visible record. Records of aborted or open transactions are not visible. */
  readonly visibleEnd: number;
}

/**
 * The fixed sizes that an open transaction adds to `openBytes`: once for the transaction, once per partition, and once
 * per item of `OpenTransaction.offsets` (on top of the item's own length).
 */
export const OPEN_BYTES = { transaction: 24, partition: 36, offsets: 4 } as const;

/** The size that a row contributes to `idBytes`. */
export function transactionRowBytes(transactionalId: string, owner: string): number {
  return ROW_BYTES + textFieldBytes(transactionalId) + textFieldBytes(owner);
}

/** A count or size, tracked in total and for each authenticated client that owns transactional ids. */
export type OwnerUsage = Pick<UsageBySubject, "total" | "largest" | "of">;

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

interface Row extends Mutable<TransactionRow> {
  open: Open | undefined;
}

interface Open extends Mutable<OpenTransaction> {
  readonly partitions: PartitionMap<Mutable<OpenPartition>>;
  readonly offsets: Uint8Array[];
}

interface Counts extends Mutable<PartitionCounts> {
  /** The open transactions with records in the partition, ordered by their first offset. */
  readonly holds: Set<OpenPartition>;
}

type EntryStamp = Pick<Entry, "index" | "appendedAt">;

/**
 * The part of `TopicTable` that tracks transactional ids and their open transactions. Entries are applied without
 * validation, because the leader has checked all rules and limits before appending them.
 *
 * An explicit `add` entry is optional: a transactional batch opens its producer's transaction if necessary, and adds
 * the batch's partition to that transaction.
 */
export class TransactionTable {
  readonly #byId = new Map<string, Row>();
  readonly #byProducer = new Map<number, Row>();
  readonly #open = new Set<Row>();
  /**
   * The transactional ids that have completed more than one transaction. This set is not persisted, so it can differ
   * between replicas, and must not affect how entries are applied.
   */
  readonly #reused = new WeakSet<TransactionRow>();
  readonly #counts = new PartitionMap<Counts>();
  readonly #ids = new UsageBySubject();
  readonly #idBytes = new UsageBySubject();
  readonly #openBytes = new UsageBySubject();
  #headBytes = 0;

  /** Whether the log has never had a transactional id. */
  get isEmpty(): boolean {
    return this.#byId.size === 0 && this.#counts.size === 0;
  }

  /** All rows, beginning with the one whose last `init` or `end` is the oldest. */
  get all(): Iterable<TransactionRow> {
    return this.#byId.values();
  }

  /** The rows with an open transaction, oldest first. */
  get open(): ReadonlySet<TransactionRow> {
    return this.#open;
  }

  /** The index of the entry that opened the oldest transaction that is still open. */
  get oldestOpenIndex(): number | undefined {
    const [oldest] = this.#open;
    return oldest?.open?.firstIndex;
  }

  /** The number of transactional ids, in total and per owner. */
  get ids(): OwnerUsage {
    return this.#ids;
  }

  /**
   * The encoded size of the rows for transactional ids, in total and per owner. This excludes the state of open
   * transactions, which `openBytes` measures.
   */
  get idBytes(): OwnerUsage {
    return this.#idBytes;
  }

  /** The encoded size of the open transactions. */
  get openBytes(): OwnerUsage {
    return this.#openBytes;
  }

  named(transactionalId: string): TransactionRow | undefined {
    return this.#byId.get(transactionalId);
  }

  /** Looks up a row by its current producer id. The previous id does not match. */
  ofProducer(producerId: number): TransactionRow | undefined {
    return this.#byProducer.get(producerId);
  }

  /**
   * Whether a transactional id has been used by more than one producer or for more than one transaction.
   *
   * The producer epoch normally shows this. But before Kafka's transaction version 2, ending a transaction does not
   * bump the epoch, so `#reused` tracks repeated transactions. That set is not persisted: after the table is restored,
   * such an id counts as reused only once its next transaction ends.
   */
  isReused(row: TransactionRow): boolean {
    const hasEndRaisedEpoch = row.lastResult !== undefined && row.previous !== undefined;
    return row.producer.epoch > (hasEndRaisedEpoch ? 1 : 0) || this.#reused.has(row);
  }

  /** The first offset of the oldest open transaction with records in a partition. */
  firstOpenOffset(id: PartitionId): number | undefined {
    if (this.#open.size === 0) return undefined;
    for (const { firstOffset } of this.#counts.get(id)?.holds ?? []) return firstOffset;
    return undefined;
  }

  countsOf(id: PartitionId): PartitionCounts | undefined {
    return this.#counts.size === 0 ? undefined : this.#counts.get(id);
  }

  /**
   * Applies the state change in a transaction entry. The entry's batches must already have been passed to `applyPart`.
   * `exists` tells whether a partition is in the topic table.
   */
  apply(entry: Entry, exists: (id: PartitionId) => boolean): void {
    const change = decodeTransaction(entry.payload);
    this.#headBytes += partsStart(entry);
    if (change.kind === "init") {
      this.#init(change, entry.index);
      return;
    }
    // The row is missing only if entries were lost to damage.
    const row = this.#byProducer.get(change.producer.id);
    if (row === undefined) return;
    if (change.kind === "end") {
      this.#end(row, change, entry.index);
      return;
    }
    const open = this.#opened(row, entry);
    if (change.kind === "offsets") this.#addOffsets(row, open, change.offsets);
    else for (const id of change.partitions) if (exists(id)) this.#added(row, open, id);
  }

  /** Updates the transaction state and offset counters for one appended batch. The batch's partition must exist. */
  applyPart(part: TopicPart, entry: EntryStamp): void {
    const { batch } = part;
    const { from, to } = offsetsOf(batch);
    // Use `batchHasGaps`, which gives the same result after cleanup has emptied the batch. `isGapBatch` would then be
    // false, and replaying the entry would produce a different count.
    if (isMarkerBatch(batch) || batchHasGaps(batch)) {
      this.#countsFrom(part, from).hiddenOffsets += to - from;
      return;
    }
    const row = isTransactionalBatch(batch) && this.#byProducer.get(batchProducerId(batch));
    if (!row) {
      const counts = this.#counts.get(part);
      if (counts !== undefined) counts.visibleEnd = to;
      return;
    }
    const partition = this.#added(row, this.#opened(row, entry), part);
    if (partition.records === 0) {
      partition.firstOffset = from;
      this.#countsFrom(part, from).holds.add(partition);
    }
    partition.records += to - from;
    partition.endOffset = to;
  }

  /** Removes a deleted topic's partitions from the open transactions, which stay open. */
  deleteTopic(topicId: number): void {
    this.#counts.deleteTopic(topicId);
    for (const { owner, open } of this.#open) {
      const { length } = (open as Open).partitions.deleteTopic(topicId);
      this.#openBytes.add(owner, -length * OPEN_BYTES.partition);
    }
  }

  #init(change: TransactionInit, index: number): void {
    const { transactionalId, owner, timeoutMs, previous } = change;
    for (const producerId of change.dropped ?? []) this.#delete(this.#byProducer.get(producerId));
    this.#delete(this.#byId.get(transactionalId));
    const producer = resolved(change.producer, index);
    const idle = { lastResult: undefined, open: undefined };
    this.#insert({ transactionalId, owner, producer, previous, timeoutMs, ...idle });
  }

  #end(row: Row, { result, next, previous }: TransactionEnd, index: number): void {
    if (row.lastResult !== undefined) this.#reused.add(row);
    this.#close(row, result);
    this.#byId.delete(row.transactionalId);
    this.#byProducer.delete(row.producer.id);
    row.producer = resolved(next, index);
    row.previous = previous;
    row.lastResult = result;
    this.#byId.set(row.transactionalId, row);
    this.#byProducer.set(row.producer.id, row);
  }

  #insert(row: Row): void {
    this.#byId.set(row.transactionalId, row);
    this.#byProducer.set(row.producer.id, row);
    this.#ids.add(row.owner, 1);
    this.#idBytes.add(row.owner, transactionRowBytes(row.transactionalId, row.owner));
  }

  #delete(row: Row | undefined): void {
    if (row === undefined) return;
    // Normally the id has no open transaction here. If it has one, the transaction's `end` entry was lost to damage,
    // and the transaction is counted as committed.
    this.#close(row, "commit");
    this.#byId.delete(row.transactionalId);
    this.#byProducer.delete(row.producer.id);
    this.#ids.add(row.owner, -1);
    this.#idBytes.add(row.owner, -transactionRowBytes(row.transactionalId, row.owner));
  }

  #opened(row: Row, { index, appendedAt }: EntryStamp): Open {
    if (row.open !== undefined) return row.open;
    const partitions = new PartitionMap<Mutable<OpenPartition>>();
    row.open = {
      firstIndex: index,
      startedAt: appendedAt,
      partitions,
      offsets: [],
      offsetBytes: 0,
    };
    this.#open.add(row);
    this.#openBytes.add(row.owner, OPEN_BYTES.transaction);
    return row.open;
  }

  #added({ owner }: Row, open: Open, id: PartitionId): Mutable<OpenPartition> {
    const known = open.partitions.get(id);
    if (known !== undefined) return known;
    const { topicId, partition } = id;
    const added = { topicId, partition, records: 0, firstOffset: 0, endOffset: 0 };
    open.partitions.set(id, added);
    this.#openBytes.add(owner, OPEN_BYTES.partition);
    return added;
  }

  #addOffsets({ owner }: Row, open: Open, offsets: Uint8Array): void {
    open.offsets.push(offsets);
    open.offsetBytes += offsets.length;
    this.#openBytes.add(owner, OPEN_BYTES.offsets + offsets.length);
  }

  #close(row: Row, result: TransactionResult): void {
    if (row.open === undefined) return;
    const { partitions, offsets, offsetBytes } = row.open;
    for (const partition of partitions) {
      const counts = this.#counts.get(partition);
      if (counts === undefined) continue;
      counts.holds.delete(partition);
      if (result === "abort") counts.hiddenOffsets += partition.records;
      else counts.visibleEnd = Math.max(counts.visibleEnd, partition.endOffset);
    }
    const bytes = partitions.size * OPEN_BYTES.partition + offsets.length * OPEN_BYTES.offsets;
    this.#openBytes.add(row.owner, -(OPEN_BYTES.transaction + bytes + offsetBytes));
    this.#open.delete(row);
    row.open = undefined;
  }

  /**
   * Returns a partition's counters, creating them if necessary. New counters treat all records below `offset` as
   * visible to consumers.
   */
  #countsFrom(id: PartitionId, offset: number): Counts {
    const known = this.#counts.get(id);
    if (known !== undefined) return known;
    const { topicId, partition } = id;
    const holds = new Set<OpenPartition>();
    const counts = { topicId, partition, hiddenOffsets: 0, visibleEnd: offset, holds };
    this.#counts.set(id, counts);
    return counts;
  }

  /** Encodes the table deterministically (see `docs/internals/format.md`). An empty table encodes to zero bytes. */
  encode(): Uint8Array {
    if (this.isEmpty) return new Uint8Array(0);
    const rowBytes = this.#idBytes.total + this.#openBytes.total + 8 * this.#open.size;
    const length = 12 + rowBytes + this.#counts.size * COUNTS_BYTES + TRAILER_BYTES;
    const writer = new FieldWriter(length);
    writer.u32(this.#byId.size);
    for (const row of this.#byId.values()) writeRow(writer, row);
    writer.u32(this.#counts.size);
    for (const counts of this.#counts) {
      writePartition(writer, counts);
      writer.u64(counts.hiddenOffsets);
      writer.u64(counts.visibleEnd);
    }
    writer.u32(this.#open.size);
    for (const { producer, open } of this.#open) {
      writer.u64(producer.id);
      writeOpen(writer, open as Open);
    }
    writer.u64(this.#headBytes);
    writer.u64(this.oldestOpenIndex ?? 0);
    writer.u32(length);
    return writer.finish();
  }

  /**
   * Restores the transaction table from the end of `bytes`, and returns the position at which its encoding begins.
   * Throws `UNSUPPORTED_FORMAT` if the encoding is malformed.
   */
  restoreFromEnd(bytes: Uint8Array): number {
    this.clear();
    const length = bytes.length < TRAILER_BYTES ? 0 : getU32(bytes, bytes.length - 4);
    if (length < TRAILER_BYTES || length > bytes.length) throw malformed("is truncated");
    const reader = new FieldReader(bytes.subarray(-length, -TRAILER_BYTES), malformed);
    for (let left = reader.u32(); left > 0; left--) this.#insert(readRow(reader));
    for (let left = reader.u32(); left > 0; left--) {
      const counts = this.#countsFrom(readPartition(reader), 0);
      counts.hiddenOffsets = reader.u64();
      counts.visibleEnd = reader.u64();
    }
    const holds: OpenPartition[] = [];
    for (let left = reader.u32(); left > 0; left--) this.#restoreOpen(reader, holds);
    reader.end();
    this.#headBytes = summaryAtEnd(bytes).headBytes;
    holds.sort((a, b) => a.firstOffset - b.firstOffset);
    for (const each of holds) this.#countsFrom(each, each.firstOffset).holds.add(each);
    return bytes.length - length;
  }

  #restoreOpen(reader: FieldReader, holds: OpenPartition[]): void {
    const row = this.#byProducer.get(reader.u64());
    if (row === undefined) throw malformed("contains a transaction without an id");
    const open = this.#opened(row, { index: reader.u64(), appendedAt: reader.u64() });
    for (let left = reader.u32(); left > 0; left--) {
      const partition = this.#added(row, open, readPartition(reader));
      partition.records = reader.u64();
      partition.firstOffset = reader.u64();
      partition.endOffset = reader.u64();
      if (partition.records > 0) holds.push(partition);
    }
    for (let left = reader.u32(); left > 0; left--) {
      this.#addOffsets(row, open, new Uint8Array(reader.bytesAsView()));
    }
  }

  clear(): void {
    for (const each of [this.#byId, this.#byProducer, this.#open, this.#counts]) each.clear();
    for (const each of [this.#ids, this.#idBytes, this.#openBytes]) each.clear();
    this.#headBytes = 0;
  }
}

/** The encoded size of a row, without `transactionalId` and `owner`. */
const ROW_BYTES = 25;
const COUNTS_BYTES = 28;
/** The trailer is: `headBytes` u64 · `oldestOpenIndex` u64 (0 if no transaction is open) · table length u32. */
const TRAILER_BYTES = 20;
const RESULTS = [undefined, "abort", "commit"] as const;
/** No producer has the id 0. */
const NO_PRODUCER: ProducerIdentity = { id: 0, epoch: 0 };

/** The values that can be read from an encoded table without decoding it. */
export interface TransactionSummary {
  /**
   * The cumulative payload size of all transaction entries, excluding their batches. Removing records does not free
   * these bytes.
   */
  readonly headBytes: number;
  readonly oldestOpenIndex: number | undefined;
}

/**
 * Reads the `TransactionSummary` from the trailer of an encoded transaction table. `bytes` must end with that table.
 */
export function summaryAtEnd(bytes: Uint8Array): TransactionSummary {
  const at = bytes.length - TRAILER_BYTES;
  return { headBytes: getU64(bytes, at), oldestOpenIndex: getU64(bytes, at + 8) || undefined };
}

function resolved(producer: ProducerIdentity, index: number): ProducerIdentity {
  return producer.id === NEW_PRODUCER_ID ? { id: index, epoch: producer.epoch } : producer;
}

function writeRow(writer: FieldWriter, row: Row): void {
  writeProducer(writer, row.producer);
  writeProducer(writer, row.previous ?? NO_PRODUCER);
  writer.u32(row.timeoutMs);
  writer.u8(RESULTS.indexOf(row.lastResult));
  writer.text(row.transactionalId);
  writer.text(row.owner);
}

function readRow(reader: FieldReader): Row {
  const producer = readProducer(reader);
  const before = readProducer(reader);
  return {
    producer,
    previous: before.id === NO_PRODUCER.id ? undefined : before,
    timeoutMs: reader.u32(),
    lastResult: RESULTS[reader.u8()],
    transactionalId: reader.text(),
    owner: reader.text(),
    open: undefined,
  };
}

function writeOpen(writer: FieldWriter, open: Open): void {
  writer.u64(open.firstIndex);
  writer.u64(open.startedAt);
  writer.u32(open.partitions.size);
  for (const partition of open.partitions) {
    writePartition(writer, partition);
    writer.u64(partition.records);
    writer.u64(partition.firstOffset);
    writer.u64(partition.endOffset);
  }
  writer.u32(open.offsets.length);
  for (const offsets of open.offsets) writer.bytes(offsets);
}

function malformed(why: string): ProglogError {
  return unsupportedFormat(`the transaction table ${why}`);
}
