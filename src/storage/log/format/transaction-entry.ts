/**
 * The payload of an entry of type `transaction`, little-endian. It consists of a header (the *head*), followed by
 * batches in the same encoding as in a `topicRecords` entry (the *parts*). Removing records never changes the head:
 *
 *     length of the head u32 (with this field) · kind u8 · flags u8 · epoch u16 · producer id u64 · body
 *
 * The entry stores the outcome that the leader computed, such as the new producer epoch. Replicas only apply it, so the
 * leader's logic can change without changing the format.
 */
import {
  batchBaseOffset,
  concatBytes,
  FieldReader,
  FieldWriter,
  type ProglogError,
  putU32,
  unsupportedFormat,
} from "#base";
import type { Entry, ProducerIdentity, TransactionResult } from "#base";
import { encodeParts, partsIn, transactionHeadBytes } from "./topic-entry.ts";
import type { PartitionId, TopicPart } from "./topic-entry.ts";

/**
 * A placeholder that requests a new producer id, in `TransactionInit.producer` or `TransactionEnd.next`. When the entry
 * is applied, its index becomes the producer id.
 */
export const NEW_PRODUCER_ID = 0;

/**
 * Assigns a producer to a transactional id, which must have no open transaction. Also clears the stored outcome of that
 * id's last transaction.
 */
export interface TransactionInit {
  readonly kind: "init";
  /** The producer id and epoch that this entry assigns. The id may be `NEW_PRODUCER_ID`. */
  readonly producer: ProducerIdentity;
  readonly transactionalId: string;
  /** The subject (client identity) that owns the transactional id, or "". */
  readonly owner: string;
  readonly timeoutMs: number;
  /** The producer id and epoch before this change, kept in `TransactionRow.previous` to recognize a retried request. */
  readonly previous?: ProducerIdentity | undefined;
  /** The producer ids of idle transactional ids, which this entry deletes to make room in the transaction table. */
  readonly dropped?: readonly number[] | undefined;
}

/** Opens the transaction if it is not open yet, and adds zero or more partitions to it. */
export interface TransactionAdd {
  readonly kind: "add";
  readonly producer: ProducerIdentity;
  readonly partitions: readonly PartitionId[];
}

/** Opens the transaction if it is not open yet, and adds a consumer group's offsets, which are opaque to the log. */
export interface TransactionOffsets {
  readonly kind: "offsets";
  readonly producer: ProducerIdentity;
  readonly offsets: Uint8Array;
}

/** Where the records of a transaction begin in a partition. */
export interface FirstOffset extends PartitionId {
  readonly firstOffset: number;
}

/**
 * Ends the transaction, if one is open. The entry's batches are the commit or abort markers and, for a commit, the
 * consumer group offsets.
 */
export interface TransactionEnd {
  readonly kind: "end";
  /** The producer whose transaction ends. */
  readonly producer: ProducerIdentity;
  readonly result: TransactionResult;
  /** The producer id and epoch that are valid once this entry is applied. The id may be `NEW_PRODUCER_ID`. */
  readonly next: ProducerIdentity;
  /** The producer id and epoch before this change, kept in `TransactionRow.previous` to recognize a retried request. */
  readonly previous?: ProducerIdentity | undefined;
  /**
   * For an abort: the partitions to which the transaction wrote records. The entry's parts include an abort marker for
   * each of them, in the same order.
   */
  readonly aborted: readonly FirstOffset[];
}

/** The state change that a `transaction` entry describes. It is encoded at the start of the payload. */
export type TransactionChange =
  TransactionInit | TransactionAdd | TransactionOffsets | TransactionEnd;

const KINDS = ["init", "add", "offsets", "end"] as const;
const FLAGS = { previous: 1, commit: 2 } as const;
const KNOWN_FLAGS = { init: FLAGS.previous, add: 0, offsets: 0, end: 3 } as const;

/**
 * Encodes the payload of a `transaction` entry. Only a change of kind `end` can have batches (`parts`), and those
 * batches must already have their offsets.
 */
export function encodeTransaction(
  change: TransactionChange,
  parts: readonly TopicPart[] = [],
): Uint8Array {
  const writer = new FieldWriter();
  const previous = "previous" in change ? change.previous : undefined;
  const isCommit = change.kind === "end" && change.result === "commit";
  writer.u32(0);
  writer.u8(KINDS.indexOf(change.kind));
  writer.u8((previous === undefined ? 0 : FLAGS.previous) | (isCommit ? FLAGS.commit : 0));
  writeProducer(writer, change.producer);
  if (previous !== undefined) writeProducer(writer, previous);
  writeBody(writer, change);
  const head = writer.finish();
  putU32(head, 0, head.length);
  return parts.length === 0 ? head : concatBytes([head, encodeParts(parts)]);
}

function writeBody(writer: FieldWriter, change: TransactionChange): void {
  switch (change.kind) {
    case "init":
      writer.u32(change.timeoutMs);
      writer.text(change.transactionalId);
      writer.text(change.owner);
      for (const producerId of change.dropped ?? []) writer.u64(producerId);
      return;
    case "add":
      for (const partition of change.partitions) writePartition(writer, partition);
      return;
    case "offsets":
      writer.raw(change.offsets);
      return;
    case "end":
      writeProducer(writer, change.next);
      for (const each of change.aborted) {
        writePartition(writer, each);
        writer.u64(each.firstOffset);
      }
  }
}

/**
 * Decodes the state change at the start of a `transaction` payload, or throws `UNSUPPORTED_FORMAT` if it is malformed.
 * The result shares no memory with the payload.
 */
export function decodeTransaction(payload: Uint8Array): TransactionChange {
  const reader = new FieldReader(payload.subarray(4, transactionHeadBytes(payload)), malformed);
  const kind = KINDS[reader.u8()];
  const flags = reader.u8();
  if (kind === undefined || (flags & ~KNOWN_FLAGS[kind]) !== 0) {
    throw malformed("has an unknown type or flag");
  }
  const producer = readProducer(reader);
  const previous = (flags & FLAGS.previous) === 0 ? undefined : readProducer(reader);
  switch (kind) {
    case "init": {
      const timeoutMs = reader.u32();
      const transactionalId = reader.text();
      const owner = reader.text();
      const dropped = readRest(reader, () => reader.u64());
      return { kind, producer, transactionalId, owner, timeoutMs, previous, dropped };
    }
    case "add":
      return { kind, producer, partitions: readRest(reader, () => readPartition(reader)) };
    case "offsets":
      // Copy with the constructor, because the payload can be a `Buffer`, whose `slice` does not copy.
      return { kind, producer, offsets: new Uint8Array(reader.rest()) };
    case "end": {
      const result = (flags & FLAGS.commit) === 0 ? "abort" : "commit";
      const next = readProducer(reader);
      const aborted = readRest(reader, () => {
        const { topicId, partition } = readPartition(reader);
        return { topicId, partition, firstOffset: reader.u64() };
      });
      return { kind, producer, result, next, previous, aborted };
    }
  }
}

/**
 * An aborted transaction in one partition: the producer's batches from the offset `from` to the abort marker at `to`.
 */
export interface AbortedRange extends PartitionId {
  readonly producerId: number;
  readonly from: number;
  readonly to: number;
}

const KIND_AT = 4;
const FLAGS_AT = 5;

/**
 * Returns the offset ranges that a `transaction` entry aborts. This works even after the batches that held its abort
 * markers have been emptied.
 */
export function abortedIn(entry: Pick<Entry, "type" | "payload">): AbortedRange[] {
  const { payload } = entry;
  const isEnd = KINDS[payload[KIND_AT] ?? 0] === "end";
  if (!isEnd || ((payload[FLAGS_AT] ?? 0) & FLAGS.commit) !== 0) return [];
  const { producer, aborted } = decodeTransaction(payload) as TransactionEnd;
  const ranges: AbortedRange[] = [];
  for (const { topicId, partition, batch } of partsIn(entry)) {
    const next = aborted[ranges.length];
    if (next?.topicId !== topicId || next.partition !== partition) continue;
    const to = batchBaseOffset(batch);
    ranges.push({ topicId, partition, producerId: producer.id, from: next.firstOffset, to });
  }
  if (ranges.length < aborted.length) throw malformed("is missing an abort marker");
  return ranges;
}

function readRest<T>(reader: FieldReader, read: () => T): T[] {
  const items: T[] = [];
  while (!reader.isAtEnd) items.push(read());
  return items;
}

/** epoch u16 · producer id u64 */
export function writeProducer(writer: FieldWriter, { id, epoch }: ProducerIdentity): void {
  writer.u16(epoch);
  writer.u64(id);
}

export function readProducer(reader: FieldReader): ProducerIdentity {
  const epoch = reader.u16();
  return { id: reader.u64(), epoch };
}

/** topic id u64 · partition u32 */
export function writePartition(writer: FieldWriter, { topicId, partition }: PartitionId): void {
  writer.u64(topicId);
  writer.u32(partition);
}

export function readPartition(reader: FieldReader): PartitionId {
  return { topicId: reader.u64(), partition: reader.u32() };
}

function malformed(why: string): ProglogError {
  return unsupportedFormat(`a transaction entry ${why}`);
}
