/** Reads and opens batches for erasures, without delaying the server's other work. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { batchEndOffset, isCompressed, ProglogError, Semaphore, withFetches } from "#base";
import type { Isolation, RecordCursor } from "#base";
import { isUnreadable, openBatch } from "#storage/compression";
import type { OffsetRange, PartitionRecords } from "#storage/log";
import type { Replica } from "#cluster/replica";
import * as limits from "./limits.ts";

/** A batch takes as long as this number of bytes, beside its records. */
const BATCH_WORK_BYTES = 1_024;

const decompressions = new Semaphore(limits.searchedBatchesMax);

export class Batches {
  readonly #replica: Replica;
  readonly #signal: AbortSignal;
  #workBytes = 0;

  constructor(replica: Replica, signal: AbortSignal) {
    this.#replica = replica;
    this.#signal = signal;
  }

  /**
   * The batches of a range, as far as retention leaves them. Offsets that cannot be read are passed to
   * `onUnreadable`, with an error that names them.
   */
  async *read(
    records: PartitionRecords,
    { from, to }: OffsetRange,
    isolation: Isolation | undefined,
    onUnreadable: (error: ProglogError) => void,
  ): AsyncGenerator<Uint8Array, void> {
    const read = (offset: number, maxBytes: number): Promise<readonly Uint8Array[]> =>
      withFetches(
        () => this.#replica.reader(records).read(offset, maxBytes, this.#signal, isolation),
        "",
        this.#signal,
      );
    for (let offset = Math.max(from, records.lowestOffset); offset < to;) {
      const start = offset;
      let batches: readonly Uint8Array[] = [];
      try {
        // A damaged batch must not hide the ones before it.
        batches = await read(start, limits.searchReadBytes).catch(() => read(start, 1));
        if (batches.length === 0) return;
      } catch (error) {
        if (!(error instanceof ProglogError)) throw error;
        const { code, details } = error;
        const isLost = code === "DATA_LOSS" || isUnreadable(error);
        if (isLost) offset = Number(details["to_offset"]);
        else if (code === "OFFSET_OUT_OF_RANGE") offset = records.lowestOffset;
        if (!(offset > start)) throw error;
        if (isLost) onUnreadable(error);
      }
      for (const batch of batches) {
        if (offset >= to) return;
        yield batch;
        offset = batchEndOffset(batch);
      }
      offset = Math.max(offset, records.lowestOffset);
    }
  }

  /** Passes each record of a batch to `visit`. Rejects like `inflateBatch`, before the first one. */
  async visit(batch: Uint8Array, visit: (record: RecordCursor) => void): Promise<void> {
    const visitAll = async (): Promise<void> => {
      const cursor = await openBatch(batch);
      this.#workBytes += BATCH_WORK_BYTES;
      for (let unread = cursor.unreadBytes; cursor.next(); unread = cursor.unreadBytes) {
        visit(cursor);
        this.#workBytes += unread - cursor.unreadBytes;
        if (this.#workBytes >= limits.searchStepBytes) await this.#pause();
      }
    };
    await (isCompressed(batch) ? decompressions.run(visitAll) : visitAll());
  }

  async #pause(): Promise<void> {
    this.#workBytes = 0;
    await nextTurn();
    this.#signal.throwIfAborted();
  }
}
