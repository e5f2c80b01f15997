/** Decides how the conversion continues after a failed read. */
import {
  BATCH_CODEC,
  batchCodec,
  batchEndOffset,
  isEmptiedBatch,
  isTransactionalBatch,
  RecordCursor,
} from "#base";
import type { Observer } from "#base";
import { failureOf, scanTopic } from "#server/service";
import type { PartitionReader } from "#server/service";
import { inflateBounded } from "#storage/compression";
import { isLasting } from "../dead-letters/dead-letter.ts";
import { type Dependencies, nextTurn } from "../options.ts";

/**
 * Passes records that are damaged or frozen, because waiting for an operator would stop the jobs of all topics. Other
 * failures end the conversion, and the leader begins it again.
 */
export class UnreadableRecords {
  readonly #observer: Observer;
  readonly #log: PartitionReader;
  #last = { from: 0, to: 0 };

  constructor(observer: Observer, log: PartitionReader) {
    this.#observer = observer;
    this.#log = log;
  }

  /** Returns the offset at which to continue after a read from `from` has thrown. */
  skip(caught: unknown, from: number): number {
    const error = failureOf(caught);
    if (!isLasting(error) && !("frozen" in error.details)) throw error;
    const { topic, highWatermark } = this.#log;
    const last = this.#last;
    // The error for a frozen pack names no offsets. Doubling the step bounds the requests to the archive.
    const step = from === last.to ? Math.max(1, 2 * (last.to - last.from)) : 1;
    const named = Number(error.details["to_offset"] ?? from + step);
    const to = Math.max(from + 1, Math.min(named, highWatermark));
    this.#last = { from, to };
    const fields = { topic, from_offset: from, to_offset: to, reason: error.message };
    this.#observer.log("warn", "consumer.migration-incomplete", fields);
    return to;
  }
}

/** Scans the batches that may have records which the server has written itself. */
export class ReadableRecords {
  /** The end of the last range that could not be read, or 0. */
  gapsEnd = 0;
  readonly #deps: Dependencies;
  readonly #log: PartitionReader;
  readonly #signal: AbortSignal;
  readonly #unreadable: UnreadableRecords;
  /** The ends of the ranges that could not be read, by their starts. */
  readonly #gaps = new Map<number, number>();

  constructor(deps: Dependencies, log: PartitionReader, signal: AbortSignal) {
    this.#deps = deps;
    this.#log = log;
    this.#signal = signal;
    this.#unreadable = new UnreadableRecords(deps.observer, log);
  }

  async scan(visit: (cursor: RecordCursor) => void, from = 0): Promise<void> {
    const reader = this.#log;
    // An ordinary read would stop at an open transaction.
    const read: PartitionReader["read"] = (offset, bytes, signal) =>
      reader.read(offset, bytes, signal, "uncommitted");
    const log = { lowestOffset: reader.lowestOffset, highWatermark: reader.highWatermark, read };
    const cursor = new RecordCursor({ inflate: inflateBounded });
    let next = Math.max(from, log.lowestOffset);
    const onBatch = (batch: Uint8Array, start: number): void => {
      // The server compresses only during compaction, and with gzip.
      const isForeign = batchCodec(batch) > BATCH_CODEC.gzip || isTransactionalBatch(batch);
      if (!isForeign && !isEmptiedBatch(batch)) {
        for (cursor.open(batch); cursor.next();) if (cursor.offset >= start) visit(cursor);
      }
      next = batchEndOffset(batch);
    };
    while (next < log.highWatermark) {
      try {
        next = await scanTopic(log, this.#signal, () => nextTurn(this.#deps), onBatch, next);
      } catch (caught) {
        const to = this.#gaps.get(next) ?? this.#unreadable.skip(caught, next);
        this.#gaps.set(next, to);
        this.gapsEnd = Math.max(this.gapsEnd, to);
        next = to;
      }
    }
  }
}
