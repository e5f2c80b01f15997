import {
  abortError,
  batchBaseOffset,
  checkBatchChecksum,
  isCompressed,
  onAbort,
  readBatchHeader,
  readError,
  RecordCursor,
  throwToCaller,
  type TopicPartition,
} from "#base";
import { inflateBatch } from "#storage/compression";
import type { RecordsOptions } from "../options.ts";
import { PARTITION_RECORDS, type ReadRecord, type RecordMakers } from "./read-record.ts";

/** How far a stream has returned the records of a partition. */
export interface PartitionProgress extends TopicPartition {
  /** The offset after the last returned record, initially the start offset. The stream updates it. */
  position: number;
  /** Records from this offset on are not returned. */
  readonly end: number;
  /** Replaces the stream's own way to create records. */
  readonly makers?: RecordMakers;
}

/** One partition's batches in a response message. */
export interface Part {
  readonly progress: PartitionProgress;
  readonly batches: readonly Uint8Array[];
}

export type MessageSource = AsyncGenerator<readonly Part[], void, undefined>;

type Signals = Pick<RecordsOptions, "signal" | "closeSignal">;

/**
 * A stream returns this many records as plain objects, so that strict deep comparisons in applications' tests pass.
 * Later records share their methods through a prototype, because creating the methods for each record takes 0.3 µs,
 * more than all other work for that record.
 */
const PLAIN_RECORDS = 10_000;
const DONE: IteratorReturnResult<undefined> = { done: true, value: undefined };

/**
 * An async iterator over a range of records. It is a class instead of an async generator for performance: returning a
 * buffered record allocates only one promise.
 */
export class RecordStream implements AsyncIterableIterator<ReadRecord>, AsyncDisposable {
  readonly #open: (signal: AbortSignal) => MessageSource;
  readonly #signals: Signals;
  readonly #makers: RecordMakers;
  readonly #limit: number;
  /** Aborted by the caller's signals, and by `return`. */
  readonly #stop = new AbortController();
  #isReturned = false;
  /** Removes the listeners from the caller's signals, which may live as long as the program. */
  #forget: () => void = () => undefined;
  readonly #cursor = new RecordCursor({ inflate: () => this.#inflated as Uint8Array });
  /** The decompressed records of the next batch, prepared in advance for `#cursor`. Only set for a compressed batch. */
  #inflated: Uint8Array | undefined;
  #messages: MessageSource | undefined;
  #parts: readonly Part[] = [];
  #nextPart = 0;
  #progress: PartitionProgress = { topic: "", partition: 0, position: 0, end: 0 };
  #batches: readonly Uint8Array[] = [];
  #nextBatch = 0;
  #term = 0;
  #returnedCount = 0;
  #isOpen = false;
  /** The number of `next()` calls that are waiting for data. They are served in call order. */
  #queued = 0;
  #tail: Promise<unknown> = Promise.resolve();

  /** @private Made by `Client.records`. `open` is called when the first record is requested. */
  constructor(
    open: (signal: AbortSignal) => MessageSource,
    signals: Signals,
    makers: RecordMakers = PARTITION_RECORDS,
    limit: number = Infinity,
  ) {
    this.#open = open;
    this.#signals = signals;
    this.#makers = makers;
    this.#limit = limit;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<ReadRecord, undefined>> {
    if (this.#queued === 0) {
      try {
        const record = this.#take();
        if (record !== undefined) return Promise.resolve({ done: false, value: record });
      } catch (error) {
        return this.#failWith(error);
      }
    }
    this.#queued += 1;
    const result = this.#tail.then(() => this.#receive());
    this.#tail = result.then(ignore, ignore);
    return result.catch(throwToCaller);
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.#isReturned = true;
    this.#stopNow();
    await this.#messages?.return();
    return DONE;
  }

  /**
   * Ends the stream. A loop over it ends without an exception, even while it waits for the next
   * record.
   */
  async close(): Promise<void> {
    await this.return();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async #receive(): Promise<IteratorResult<ReadRecord, undefined>> {
    try {
      for (;;) {
        this.#throwIfStopped();
        const record = this.#take();
        if (record !== undefined) return { done: false, value: record };
        if (await this.#inflateNext()) continue;
        this.#messages ??= this.#begin();
        const message = await this.#messages.next();
        if (message.done === true) {
          this.#forget();
          return DONE;
        }
        this.#parts = message.value;
        this.#nextPart = 0;
      }
    } catch (error) {
      if (this.#isReturned) return DONE;
      return await this.#failWith(error);
    } finally {
      // Decrement before the caller resumes, so that its next call can take the fast path.
      this.#queued -= 1;
    }
  }

  #begin(): MessageSource {
    const { signal, closeSignal } = this.#signals;
    const forget = onAbort(signal, (error) => this.#stopNow(error));
    const forgetClose = onAbort(closeSignal, () => void this.close().catch(ignore));
    this.#forget = (): void => {
      forget();
      forgetClose();
    };
    this.#throwIfStopped();
    return this.#open(this.#stop.signal);
  }

  async #failWith(error: unknown): Promise<never> {
    await this.return();
    throw readError(error);
  }

  #throwIfStopped(): void {
    if (this.#stop.signal.aborted) throw abortError(this.#stop.signal);
  }

  /** Stops reading, and drops the records that have not been returned. */
  #stopNow(reason?: Error): void {
    this.#forget();
    this.#parts = [];
    this.#batches = [];
    this.#inflated = undefined;
    this.#isOpen = false;
    this.#stop.abort(reason);
  }

  /** The next record of the received batches. */
  #take(): ReadRecord | undefined {
    const cursor = this.#cursor;
    while (!this.#isOpen || !cursor.next() || cursor.offset >= this.#progress.end) {
      this.#isOpen = false;
      const batch = this.#peekBatch();
      if (batch === undefined || (isCompressed(batch) && this.#inflated === undefined)) {
        return undefined;
      }
      this.#nextBatch += 1;
      this.#openBatch(batch);
    }
    const progress = this.#progress;
    const makers = progress.makers ?? this.#makers;
    const record =
      this.#returnedCount < PLAIN_RECORDS
        ? makers.plain(cursor, this.#term, progress)
        : makers.shared(cursor, this.#term, progress);
    progress.position = record.offset + 1;
    this.#returnedCount += 1;
    if (this.#returnedCount >= this.#limit) void this.close().catch(ignore);
    return record;
  }

  /**
   * Returns the next received batch without consuming it. Skips batches beyond the read's end offset in their
   * partition.
   */
  #peekBatch(): Uint8Array | undefined {
    for (;;) {
      const batch = this.#batches[this.#nextBatch];
      if (batch !== undefined && batchBaseOffset(batch) < this.#progress.end) return batch;
      const part = this.#parts[this.#nextPart];
      if (part === undefined) return undefined;
      this.#nextPart += 1;
      this.#progress = part.progress;
      this.#batches = part.batches;
      this.#nextBatch = 0;
    }
  }

  /** Decompresses the next received batch. Returns false if all received batches have been consumed. */
  async #inflateNext(): Promise<boolean> {
    const batch = this.#peekBatch();
    if (batch === undefined) return false;
    checkBatchChecksum(batch, readBatchHeader(batch));
    this.#inflated = (await inflateBatch(batch)).records;
    return true;
  }

  #openBatch(batch: Uint8Array): void {
    const header = this.#cursor.open(batch);
    this.#inflated = undefined;
    // The producer computed this checksum, so it protects the records end to end.
    if (!isCompressed(batch)) checkBatchChecksum(batch, header);
    this.#term = header.leaderEpoch;
    this.#cursor.skipTo(this.#progress.position);
    this.#isOpen = true;
  }
}

function ignore(): void {
  // Queued `next` calls only wait for the previous call to settle. That call's own caller handles its result or error.
}
