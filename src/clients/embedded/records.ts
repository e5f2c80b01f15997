import { Readable } from "node:stream";
import {
  assert,
  batchEndOffset,
  checkOptions,
  type DecodedRecord,
  DEFAULT_TARGET,
  describeValue,
  heldRange,
  type IncompleteOptions,
  invalid,
  isCompressed,
  located,
  offsetOutOfRange,
  partitionEnds,
  type ProducerRecord,
  readable,
  type RecordCursor,
  reportIncomplete,
  type TopicPartition,
  type ValueReader,
} from "#base";
import { cursorIn, openBatch } from "#storage/compression";
import type { PartitionReads, ReadBatchesOptions } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import { warn } from "./warnings.ts";
import type { EmbeddedWriter } from "./writer.ts";

export interface BatchesOptions extends IncompleteOptions {
  /**
   * An offset or a time to start at.
   * @defaultValue the start of the log
   */
  readonly from?: number | Date;
  /**
   * The approximate size of one read.
   * @defaultValue about 512 KiB
   */
  readonly maxBytes?: number;
  readonly signal?: AbortSignal;
}

const BATCHES_OPTIONS: Readonly<Record<keyof BatchesOptions, true>> = {
  from: true,
  maxBytes: true,
  signal: true,
  onIncomplete: true,
};

/**
 * `records()` yields this many records as object literals, so that strict deep comparisons in applications' tests pass.
 * It creates later records with the faster `sharedRecord`.
 */
const PLAIN_RECORDS = 10_000;

/** The durable records of a partition. */
export interface DurableRecords extends PartitionReads {
  /** The offset after the last durable record. */
  readonly highWatermark: number;
  /** The last stable offset, at which reads stop. It is below `highWatermark` if a server left a transaction open. */
  readonly stableOffset: number;
  /** The offset after the last record that is neither aborted nor in an open transaction. */
  readonly visibleEnd?: number;
}

export interface EmbeddedAppendResult {
  /** The offset of the first record. */
  readonly baseOffset: number;
  /** If keys have chosen among several partitions, the first offset in each, in the order of first use. */
  readonly partitions?: readonly { readonly partition: number; readonly baseOffset: number }[];
}

/**
 * The records of a topic, of one of its partitions, or of `default`, in a log opened by `openLog`. If a topic has several
 * partitions and none is selected, only `append` and `records` without an offset work.
 */
export abstract class EmbeddedRecords {
  readonly #writer: EmbeddedWriter;
  readonly #find: () => DurableRecords;
  readonly #of: TopicPartition;

  /** @internal `find` returns the partition's current records. It may throw `UNKNOWN_LOG`. */
  constructor(
    writer: EmbeddedWriter,
    find: () => DurableRecords,
    of: TopicPartition = DEFAULT_TARGET,
  ) {
    this.#of = of;
    this.#writer = writer;
    this.#find = find;
  }

  /** The first readable offset. */
  get lowestOffset(): number {
    return this.#find().lowestOffset;
  }

  /** The offset after the last durable record. */
  get nextOffset(): number {
    return this.#find().highWatermark;
  }

  /**
   * Appends records atomically, as one batch for each partition, and resolves once they are durable.
   *
   * @throws `INVALID_ARGUMENT` for an invalid record or an empty array.
   * @throws `RECORD_TOO_LARGE` or `BATCH_TOO_LARGE` above the size limits.
   * @throws `RESOURCE_EXHAUSTED` if the disk is full.
   * @throws `STORAGE_FAILED` after a failed write or fsync.
   * @example
   * ```ts
   * const { baseOffset } = await log.append([{ key: "ada", value: "a book" }, { value: "a pen" }]);
   * ```
   */
  abstract append(records: readonly ProducerRecord[]): Promise<EmbeddedAppendResult>;

  /** Hides the records below an offset, and deletes the segments that are completely below it. */
  abstract truncateFront(offset: number): Promise<void>;

  /**
   * Permanently erases the keys, values and headers of the records from `from` up to but not including
   * `to`, or of one record without `to`. Offsets and timestamps remain. A batch that cannot be decoded can
   * only be erased whole.
   *
   * Once it resolves, readers no longer see the content. It is removed from the disk in the background
   * while the log is open, or by `reclaim()`.
   *
   * @throws `OFFSET_OUT_OF_RANGE` for records that were never appended.
   * @throws `RESOURCE_EXHAUSTED` above 50,000 erased ranges.
   * @example
   * ```ts
   * await log.erase(0);
   * await log.reclaim();
   * ```
   */
  abstract erase(from: number, to?: number): Promise<void>;

  /**
   * Reads the record at an offset.
   *
   * @throws `OFFSET_OUT_OF_RANGE` if there is no such record.
   * @example
   * ```ts
   * const record = await log.read(0);
   * ```
   */
  async read(offset: number): Promise<EmbeddedRecord> {
    if (!Number.isSafeInteger(offset) || offset < 0) {
      throw invalid(`an offset must be a non-negative integer, not ${describeValue(offset)}`);
    }
    return await this.#writer.betweenTruncations(() => this.#recordAt(offset));
  }

  async #recordAt(offset: number): Promise<EmbeddedRecord> {
    const found = this.#find();
    const { lowestOffset, highWatermark, stableOffset } = found;
    const options = { maxBytes: 1, limitOffset: stableOffset };
    const [batch] = offset < stableOffset ? await this.#read(found, offset, options) : [];
    const cursor = batch && (await openBatch(batch));
    cursor?.skipTo(offset);
    // The offsets of transaction markers and aborted records have no record.
    if (cursor?.next() === true && cursor.offset === offset) return plainRecord(cursor, this.#of);
    throw offsetOutOfRange(offset, { lowestOffset, highWatermark });
  }

  /** Returns RecordBatches from an offset or a time up to the current end. */
  async *batches(options: BatchesOptions = {}): AsyncGenerator<Uint8Array, void, undefined> {
    checkOptions("reading with openLog", options, BATCHES_OPTIONS);
    const { maxBytes = baseLimits.readChunkBytes, signal } = options;
    const found = this.#find();
    const ends = partitionEnds(found);
    const { stableOffset } = found;
    // If the log is truncated during this read, stop at the truncation point. Offsets beyond it are reused for new
    // records.
    const truncatedAt = this.#writer.watchTruncations(this.#of);
    const readPage = async (offset: number): Promise<Uint8Array[] | undefined> => {
      const limitOffset = Math.min(stableOffset, truncatedAt());
      return offset < limitOffset
        ? this.#read(found, offset, { maxBytes, limitOffset })
        : undefined;
    };
    const pageFrom = (offset: number): Promise<Uint8Array[] | undefined> | undefined =>
      offset < stableOffset ? this.#writer.betweenTruncations(() => readPage(offset)) : undefined;
    const from = await this.#offsetOf(options.from);
    let page = pageFrom(from);
    try {
      while (page !== undefined) {
        signal?.throwIfAborted();
        const batches: Uint8Array[] | undefined = await page;
        if (batches === undefined) break;
        // Prefetch the next page while the caller consumes this one. A read error is thrown when that page is awaited.
        page = pageFrom(endOf(batches));
        page?.catch(() => undefined);
        for (const batch of batches) if (batchEndOffset(batch) <= truncatedAt()) yield batch;
      }
    } finally {
      // If the caller stops early, wait for the pending read.
      await page?.catch(() => undefined);
    }
    reportIncomplete(this.#of.topic, heldRange(this.#of.partition, ends, from), options, warn);
  }

  /**
   * Streams records from an offset or a time up to the current end.
   *
   * @throws `OFFSET_OUT_OF_RANGE` if `from` is below `lowestOffset`.
   * @example
   * ```ts
   * for await (const record of log.records({ from: 0 })) console.log(record.offset, record.text());
   * ```
   */
  async *records(options: BatchesOptions = {}): AsyncGenerator<EmbeddedRecord, void, undefined> {
    let count = 0;
    const from = await this.#offsetOf(options.from);
    for await (const batch of this.batches({ ...options, from })) {
      const cursor = isCompressed(batch) ? await openBatch(batch) : cursorIn(batch, undefined);
      cursor.skipTo(from);
      while (cursor.next()) {
        yield (count++ < PLAIN_RECORDS ? plainRecord : sharedRecord)(cursor, this.#of);
      }
    }
  }

  /** A stream with the bytes of all batches. */
  reader(): Readable {
    return Readable.from(this.batches(), { objectMode: false });
  }

  /** Copies cached batches, so that a caller that modifies them does not affect other readers. */
  async #read(
    found: DurableRecords,
    offset: number,
    options: ReadBatchesOptions,
  ): Promise<Uint8Array[]> {
    this.#writer.throwIfClosed();
    const { lowestOffset, highWatermark } = found;
    if (offset < lowestOffset) throw offsetOutOfRange(offset, { lowestOffset, highWatermark });
    const isCached = found.readCached(offset, options) !== undefined;
    const batches = await found.readBatches(offset, options);
    return isCached ? batches.map((batch) => new Uint8Array(batch)) : batches;
  }

  async #offsetOf(from: number | Date | undefined): Promise<number> {
    this.#writer.throwIfClosed();
    if (from === undefined) return this.lowestOffset;
    if (typeof from === "number") return from;
    if (Number.isNaN(from.getTime())) {
      throw invalid('"from" is an invalid Date');
    }
    return this.#writer.betweenTruncations(
      async () => (await this.#find().offsetAtTime(from.getTime())) ?? this.nextOffset,
    );
  }
}

/** The offset after the last record of a page. */
function endOf(batches: readonly Uint8Array[]): number {
  const last = batches.at(-1);
  assert(last !== undefined, "an offset inside the log has a batch");
  return batchEndOffset(last);
}

/** A record that was read. `text()`, `json()`, `topic` and `partition` are not enumerable. */
export interface EmbeddedRecord extends DecodedRecord, TopicPartition, ValueReader {}

/** The record at the cursor, as an object literal. */
function plainRecord(cursor: RecordCursor, of: TopicPartition): EmbeddedRecord {
  return located(readable(cursor.record()), of);
}

const prototypes = new WeakMap<TopicPartition, object>();

/**
 * Like `plainRecord`, but much faster, because the records share their methods through a prototype. As a result, they
 * fail a strict deep comparison with an object literal.
 */
function sharedRecord(cursor: RecordCursor, of: TopicPartition): EmbeddedRecord {
  let prototype = prototypes.get(of);
  if (prototype === undefined) {
    prototype = located(readable({} as DecodedRecord), of);
    prototypes.set(of, prototype);
  }
  const record = Object.create(prototype) as {
    -readonly [K in keyof EmbeddedRecord]: EmbeddedRecord[K];
  };
  record.offset = cursor.offset;
  record.timestampMs = cursor.timestampMs;
  record.key = cursor.key();
  record.value = cursor.value();
  record.headers = cursor.headers();
  return record;
}
