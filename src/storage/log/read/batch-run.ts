import { batchBaseOffset, firstIndexWhere, handOver, hasErasedRecords } from "#base";
import { type PartitionId, withoutTrailer } from "../format/topic-entry.ts";
import type { EntryPlace } from "../sorted/chunk-format.ts";
import { type FoundBatches, foundBatch } from "./found-batches.ts";
import { BATCH_FIELD, BATCH_FIELDS, type ScannedRun, type ScannedWindow } from "./window-scan.ts";

/** A view of one partition's consecutive batches within the buffer that a segment scan returned (`ScannedWindow`). */
export class BatchRun implements PartitionId {
  readonly topicId: number;
  readonly partition: number;
  /** The first offset, and the one after the last. Equal if the run is empty. */
  readonly from: number;
  readonly to: number;
  readonly isPlain: boolean;
  readonly #window: ScannedWindow;
  readonly #firstRow: number;
  readonly #count: number;

  constructor(run: ScannedRun, window: ScannedWindow) {
    const { topicId, partition, firstRow, rowCount } = run;
    this.isPlain = run.isPlain;
    this.topicId = topicId;
    this.partition = partition;
    this.#window = window;
    this.#firstRow = firstRow;
    this.#count = rowCount;
    this.from =
      rowCount === 0 ? 0 : batchBaseOffset(window.bytes, this.#field(0, BATCH_FIELD.position));
    this.to = rowCount === 0 ? 0 : this.#field(rowCount - 1, BATCH_FIELD.endOffset);
  }

  /**
   * Copies the batches from the offset `found.next` on into one new buffer, and adds them to `found`. Returns the
   * number of batches copied.
   */
  addTo(found: FoundBatches): number {
    const { topicId, partition } = this;
    const first = firstIndexWhere(
      this.#count,
      (row) => this.#field(row, BATCH_FIELD.endOffset) > found.next,
    );
    const joinedCount = found.joinsBatches && this.isPlain ? this.#addJoined(found, first) : 0;
    if (joinedCount > 0) return joinedCount;
    let end = first;
    let bytes = 0;
    // Include the first batch that does not fit, so that `found.take` rejects it and marks the result as full.
    while (end < this.#count && (end === first || bytes <= found.remainingBytes)) {
      bytes += this.#field(end++, BATCH_FIELD.length);
    }
    const position = this.#field(first, BATCH_FIELD.position);
    const { buffer, byteOffset } = Buffer.from(
      this.#window.bytes.subarray(position, position + bytes),
    );
    for (let row = first, at = 0; row < end; row++) {
      const length = this.#field(row, BATCH_FIELD.length);
      const batch = new Uint8Array(buffer, byteOffset + at, length);
      const part = { topicId, partition, batch };
      const entry = this.#entryOf(row);
      if (!found.take(foundBatch(hasErasedRecords(batch) ? withoutTrailer(part) : part, entry))) {
        break;
      }
      at += length;
    }
    return end - first;
  }

  /** Returns a copy of the metadata of this run's batches, taken from `ScannedWindow.batches`. */
  copyRows(): Float64Array {
    const start = this.#firstRow * BATCH_FIELDS;
    return this.#window.batches.slice(start, start + this.#count * BATCH_FIELDS);
  }

  /**
   * Copies as many batches as the read's limits allow into one byte array, and adds that array to `found`. This avoids
   * allocating an object per batch. Returns the number of batches copied.
   */
  #addJoined(found: FoundBatches, first: number): number {
    const { bytes } = this.#window;
    const position = this.#field(first, BATCH_FIELD.position);
    const endOf = (row: number): number =>
      this.#field(row, BATCH_FIELD.position) + this.#field(row, BATCH_FIELD.length);
    const isTooMuch = (row: number): boolean =>
      endOf(row) - position > found.remainingBytes ||
      this.#field(row, BATCH_FIELD.endOffset) > found.limitOffset;
    const count = firstIndexWhere(this.#count - first, (at) => isTooMuch(first + at));
    if (count === 0) return 0;
    const last = first + count - 1;
    const offsets = {
      from: batchBaseOffset(bytes, position),
      to: this.#field(last, BATCH_FIELD.endOffset),
    };
    const joined = handOver(Buffer.allocUnsafeSlow(endOf(last) - position));
    joined.set(bytes.subarray(position, endOf(last)));
    found.takeJoined(joined, offsets, this.#entryOf(first));
    return count;
  }

  #entryOf(row: number): EntryPlace {
    return {
      index: this.#field(row, BATCH_FIELD.index),
      baseOffset: this.#field(row, BATCH_FIELD.baseOffset),
      appendedAt: this.#field(row, BATCH_FIELD.appendedAt),
    };
  }

  #field(row: number, field: number): number {
    return this.#window.batches[(this.#firstRow + row) * BATCH_FIELDS + field] as number;
  }
}
