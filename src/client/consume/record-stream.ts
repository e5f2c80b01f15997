import {
  checkBatchChecksum,
  isCompressed,
  readBatchHeader,
  readError,
  RecordCursor,
} from "../../base/index.ts";
import { inflateBatch } from "../../compression/index.ts";
import { abortError, onAbort } from "../abort.ts";
import type { RecordsOptions } from "../options.ts";
import type { ReadRange } from "./read-batches.ts";
import { type ReadRecord, recordAt, sharedRecordAt } from "./read-record.ts";

/** Batches of a range, one array for each message. */
export type BatchSource = AsyncGenerator<readonly Uint8Array[], void, undefined>;

/** The source of a stream's batches. It is used when the first record is requested. */
export interface RecordStreamSource {
  resolve(signal: AbortSignal): Promise<ReadRange>;
  read(range: ReadRange): BatchSource;
}

/**
 * The first records of a stream are plain objects, for strict comparisons in tests. Creating their
 * methods costs 0.3 µs per record, more than everything else, so later records share a prototype.
 */
const PLAIN_RECORDS = 10_000;
const DONE: IteratorReturnResult<undefined> = { done: true, value: undefined };

/**
 * The records of a range. It is not a generator because a record that has already arrived should
 * cost only one promise.
 */
export class RecordStream implements AsyncIterableIterator<ReadRecord>, AsyncDisposable {
  readonly #source: RecordStreamSource;
  readonly #signals: Pick<RecordsOptions, "signal" | "closeSignal">;
  /** Aborted by the caller's signals, and by `return`. */
  readonly #stop = new AbortController();
  #isReturned = false;
  /** Removes the listeners from the caller's signals, which may live as long as the program. */
  #forget: () => void = () => undefined;
  readonly #cursor = new RecordCursor({ inflate: () => this.#inflated as Uint8Array });
  /** The records of the next batch if it is compressed. They are decompressed before it is opened. */
  #inflated: Uint8Array | undefined;
  #messages: BatchSource | undefined;
  #from = 0;
  #end = 0;
  #batches: readonly Uint8Array[] = [];
  #nextBatch = 0;
  #term = 0;
  #plainRecords = 0;
  #isOpen = false;
  /** Calls of `next` that wait for a message, in order. */
  #queued = 0;
  #tail: Promise<unknown> = Promise.resolve();

  /** @private Made by `Client.records`. */
  constructor(
    source: RecordStreamSource,
    signals: Pick<RecordsOptions, "signal" | "closeSignal"> = {},
  ) {
    this.#source = source;
    this.#signals = signals;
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
    const answer = this.#tail.then(() => this.#receive());
    this.#tail = answer.then(ignore, ignore);
    return answer;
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
        this.#assertGoesOn();
        const record = this.#take();
        if (record !== undefined) return { done: false, value: record };
        if (await this.#inflateNext()) continue;
        this.#messages ??= await this.#begin();
        const message = await this.#messages.next();
        if (message.done === true) {
          this.#forget();
          return DONE;
        }
        this.#batches = message.value;
        this.#nextBatch = 0;
      }
    } catch (error) {
      if (this.#isReturned) return DONE;
      return await this.#failWith(error);
    } finally {
      // Before the caller continues, so that its next call does not have to wait.
      this.#queued -= 1;
    }
  }

  async #begin(): Promise<BatchSource> {
    const { signal, closeSignal } = this.#signals;
    const forget = onAbort(signal, (error) => this.#stopNow(error));
    const forgetClose = onAbort(closeSignal, () => void this.close().catch(ignore));
    this.#forget = (): void => {
      forget();
      forgetClose();
    };
    this.#assertGoesOn();
    const range = await this.#source.resolve(this.#stop.signal);
    this.#from = range.from;
    this.#end = range.end;
    return this.#source.read(range);
  }

  async #failWith(error: unknown): Promise<never> {
    await this.return();
    throw readError(error);
  }

  #assertGoesOn(): void {
    if (this.#stop.signal.aborted) throw abortError(this.#stop.signal);
  }

  /** Stops reading, and drops the records that have not been returned. */
  #stopNow(reason?: Error): void {
    this.#forget();
    this.#dropBatches();
    this.#stop.abort(reason);
  }

  #dropBatches(): void {
    this.#batches = [];
    this.#inflated = undefined;
    this.#isOpen = false;
  }

  /** The next record of the received batches. */
  #take(): ReadRecord | undefined {
    const cursor = this.#cursor;
    while (!this.#isOpen || !cursor.next()) {
      const batch = this.#batches[this.#nextBatch];
      if (batch === undefined || (isCompressed(batch) && this.#inflated === undefined))
        return undefined;
      this.#nextBatch += 1;
      this.#openBatch(batch);
    }
    if (cursor.offset >= this.#end) {
      this.#dropBatches();
      return undefined;
    }
    if (this.#plainRecords === PLAIN_RECORDS) return sharedRecordAt(cursor, this.#term);
    this.#plainRecords += 1;
    return recordAt(cursor, this.#term);
  }

  /** Decompresses the next batch. Returns false if there is no such batch. */
  async #inflateNext(): Promise<boolean> {
    const batch = this.#batches[this.#nextBatch];
    if (batch === undefined) return false;
    checkBatchChecksum(batch, readBatchHeader(batch));
    this.#inflated = (await inflateBatch(batch)).records;
    return true;
  }

  #openBatch(batch: Uint8Array): void {
    this.#isOpen = false;
    const header = this.#cursor.open(batch);
    this.#inflated = undefined;
    // The producer made this checksum, so it covers the whole way of the record.
    if (!isCompressed(batch)) checkBatchChecksum(batch, header);
    this.#term = header.leaderEpoch;
    this.#cursor.skipTo(this.#from);
    this.#isOpen = true;
  }
}

function ignore(): void {
  // The caller of `next` handles the outcome. Later calls only wait for the end of this one.
}
