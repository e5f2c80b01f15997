import { setImmediate as nextTurn } from "node:timers/promises";
import { assert, offsetOutOfRange, onAbort, ProglogError, readBatchHeader } from "#base";
import type { RecordCursor, Sharer } from "#base";
import { collectBefore } from "#memory";
import { cursorIn } from "#storage/compression";
import * as limits from "../limits.ts";
import { isLargeRequest } from "../memory/large-requests.ts";
import type { Holding } from "../memory/meter.ts";
import type { PartitionReader } from "../topics.ts";
import type { Content, LargeBatch, LargeBatches, LargeReader } from "./large-batches.ts";

/** Converts stored records into the wire format that a reader expects. */
export interface RecordEncoding<T> {
  /** Encodes the record at the cursor. `term` is the Raft term in which the record was appended. */
  encode(cursor: RecordCursor, term: number): T;
  /**
   * Like `encode`, but yields an oversized record in one or more chunks. The batch can be evicted between chunks, so
   * the iterator must not retain the cursor or its buffer. It must call `bytes` again for each chunk.
   */
  encodeInChunks?(cursor: RecordCursor, bytes: () => Uint8Array): Iterator<T, void>;
}

/** A reader that wants the whole batch, as it is stored. */
export interface BatchEncoding<T> {
  encodeBatch(batch: Uint8Array): T;
}

/** The next output of a reader. */
export interface Step<T> {
  /** Undefined if there is nothing to write for the offsets before `nextOffset`. */
  readonly chunk: T | undefined;
  readonly nextOffset: number;
  /** Whether the chunk is only part of a record, and more chunks follow. */
  readonly isPartial: boolean;
}

/** A record that is written in chunks. */
interface Unfinished<T> {
  readonly chunks: Iterator<T, void>;
  /** The next chunk. It is encoded in advance, to detect which chunk is the last. */
  nextChunk: T;
  readonly offset: number;
  /** The checksum of the batch that contains the record. */
  readonly crc: number;
}

/** Tracks one reader's position in a large batch. The position is kept even if the batch is evicted and reloaded. */
export class LargeRead<T> implements LargeReader {
  readonly endOffset: number;
  readonly sender: Sharer;
  readonly isRaw: boolean;
  /**
   * Set if compaction has replaced the batch. `next` then returns without advancing, and the caller must read the log
   * again to find the batch that now contains its offset.
   */
  isReplaced = false;
  readonly #all: LargeBatches;
  readonly #log: PartitionReader;
  readonly #encoding: RecordEncoding<T> | BatchEncoding<T>;
  readonly #onReady: () => void;
  #large: LargeBatch | undefined;
  #cursor: RecordCursor | undefined;
  #term = 0;
  #crc = 0;
  #unfinished: Unfinished<T> | undefined;
  #isWaiting = false;

  constructor(
    { large, log }: { readonly large: LargeBatches; readonly log: PartitionReader },
    endOffset: number,
    encoding: RecordEncoding<T> | BatchEncoding<T>,
    onReady: () => void,
    sender: Sharer = "",
  ) {
    this.sender = sender;
    this.isRaw = "encodeBatch" in encoding;
    this.endOffset = endOffset;
    this.#all = large;
    this.#log = log;
    this.#encoding = encoding;
    this.#onReady = onReady;
  }

  /**
   * Returns the next encoded chunk, for the first record at or after `offset`. `offset` must not decrease between
   * calls. Returns undefined if the reader has to wait, and calls `onReady` when it should try again. Throws if the
   * batch cannot be read.
   */
  next(offset: number): Step<T> | undefined {
    const content = this.#open(offset);
    if (this.isReplaced) {
      if (this.#unfinished !== undefined) throw changedWhileSent(offset);
      return { chunk: undefined, nextOffset: offset, isPartial: false };
    }
    const encoding = this.#encoding;
    const step =
      content &&
      ("encodeBatch" in encoding
        ? this.#whole(content, encoding)
        : this.#step(this.#cursorIn(content, offset), offset, encoding));
    this.#isWaiting = step === undefined;
    return step;
  }

  close(): void {
    this.#all.leave(this, this.#large);
    this.onDropped();
  }

  wake(): void {
    if (!this.#isWaiting) return;
    this.#isWaiting = false;
    this.#onReady();
  }

  onDropped(): void {
    this.#large = undefined;
    this.#cursor = undefined;
  }

  #open(offset: number): Content | undefined {
    const log = this.#log;
    if (offset < log.lowestOffset) throw offsetOutOfRange(offset, log);
    if (this.#large?.isOutdated === true) this.close();
    const large = (this.#large ??= this.#all.join(this, log, offset, this.endOffset));
    if (large.failure !== undefined) throw large.failure.error;
    this.isReplaced = large.lacks(offset);
    if (large.content === undefined || this.isReplaced) return undefined;
    this.#all.use(large);
    return large.content;
  }

  #whole({ batch }: Content, encoding: BatchEncoding<T>): Step<T> | undefined {
    if (!this.#mayRespond(batch.length)) return undefined;
    return { chunk: encoding.encodeBatch(batch), nextOffset: this.endOffset, isPartial: false };
  }

  #mayRespond(bytes: number): boolean {
    if (!this.#all.hasCapacityFor(this, bytes)) return false;
    if (isLargeRequest(bytes)) collectBefore(limits.largeRequestCopies * bytes);
    return true;
  }

  #cursorIn({ batch, records }: Content, offset: number): RecordCursor {
    if (this.#cursor !== undefined) return this.#cursor;
    ({ leaderEpoch: this.#term, crc: this.#crc } = readBatchHeader(batch));
    this.#cursor = cursorIn(batch, records);
    this.#cursor.skipTo(offset);
    return this.#cursor;
  }

  #step(cursor: RecordCursor, offset: number, encoding: RecordEncoding<T>): Step<T> | undefined {
    if (this.#unfinished !== undefined) return this.#nextChunk(this.#unfinished);
    // The cursor may already be at the record, if the previous attempt had to wait for memory.
    while (cursor.offset < offset) {
      if (!cursor.next()) return { chunk: undefined, nextOffset: this.endOffset, isPartial: false };
    }
    if (cursor.isOversized) {
      const chunks = encoding.encodeInChunks?.(cursor, this.#bytes);
      if (chunks !== undefined) {
        const nextChunk = chunks.next().value as T;
        return this.#nextChunk({ chunks, nextChunk, offset: cursor.offset, crc: this.#crc });
      }
      if (!this.#mayRespond(cursor.contentBytes)) return undefined;
    }
    const chunk = encoding.encode(cursor, this.#term);
    return { chunk, nextOffset: cursor.offset + 1, isPartial: false };
  }

  #nextChunk(record: Unfinished<T>): Step<T> {
    const { nextChunk: chunk, offset } = record;
    if (record.crc !== this.#crc) throw changedWhileSent(offset);
    const next = record.chunks.next();
    this.#unfinished = next.done === true ? undefined : record;
    if (next.done === true) return { chunk, nextOffset: offset + 1, isPartial: false };
    record.nextChunk = next.value;
    return { chunk, nextOffset: offset, isPartial: true };
  }

  readonly #bytes = (): Uint8Array => {
    assert(this.#cursor !== undefined, "chunks are made while their batch is in memory");
    return this.#cursor.bytes;
  };
}

function changedWhileSent(offset: number): ProglogError {
  const message = `records in the batch at offset ${offset} were erased or compacted while it was being sent: read it again`;
  return new ProglogError("UNAVAILABLE", message);
}

/**
 * Reads and encodes the first record at or after `range.offset` in a large batch. If the batch has no such record, the
 * result has no `chunk`, and the caller should continue reading at `nextOffset`.
 */
export async function readLargeRecord<T>(
  source: { readonly large: LargeBatches; readonly log: PartitionReader },
  range: { readonly offset: number; readonly endOffset: number },
  encode: RecordEncoding<T>["encode"],
  signal: AbortSignal,
  sender: Sharer = "",
): Promise<Step<T>> {
  let resume: (() => void) | undefined;
  const wake = (): void => resume?.();
  const read = new LargeRead(source, range.endOffset, { encode }, wake, sender);
  const release = onAbort(signal, wake);
  try {
    for (;;) {
      signal.throwIfAborted();
      const step = read.next(range.offset);
      if (step !== undefined) return step;
      await new Promise<void>((resolve) => (resume = resolve));
      // All readers of a batch wake at the same time, and each then scans the batch for the record that it wants.
      // Resume only one reader per event loop turn, so that these scans do not block the event loop.
      await source.large.turns.run(nextTurn, sender);
    }
  } finally {
    release();
    read.close();
  }
}

/**
 * Waits until a large batch is loaded, and then runs `work` on it. If the batch is evicted while `work` is still using
 * it, the batch's memory is charged to `caller.holding` from then on. Resolves with false if compaction has replaced
 * the batch.
 */
export async function withLargeBatch(
  { large: all, log }: { readonly large: LargeBatches; readonly log: PartitionReader },
  range: { readonly offset: number; readonly endOffset: number },
  caller: {
    readonly sender: Sharer;
    readonly signal: AbortSignal;
    readonly holding: Pick<Holding, "hold"> | undefined;
  },
  work: (content: Content) => Promise<void>,
): Promise<boolean> {
  const { sender, signal, holding } = caller;
  let resume: (() => void) | undefined;
  let large: LargeBatch | undefined;
  let usedBytes = 0;
  let heldBytes = 0;
  const wake = (): void => resume?.();
  const onDropped = (): void => {
    large = undefined;
    heldBytes = usedBytes;
    // Charge the memory to the call in a microtask, to avoid reentering the meter. The meter itself can trigger this
    // callback while it is closing accounts.
    queueMicrotask(() => holding?.hold(heldBytes));
    wake();
  };
  const reader: LargeReader = { sender, wake, onDropped };
  const release = onAbort(signal, wake);
  try {
    for (;;) {
      signal.throwIfAborted();
      large ??= all.join(reader, log, range.offset, range.endOffset);
      const { content, failure } = large;
      if (failure !== undefined) throw failure.error;
      if (large.lacks(range.offset)) return false;
      if (content !== undefined) {
        all.use(large);
        usedBytes = content.batch.length + content.records.length;
        await work(content);
        return true;
      }
      await new Promise<void>((resolve) => (resume = resolve));
    }
  } finally {
    release();
    all.leave(reader, large);
    holding?.hold(-heldBytes);
  }
}
