import { batchBaseOffset, firstIndexWhere, hasErasedRecords } from "#base";
import { type PartitionId, withoutTrailer } from "../format/topic-entry.ts";
import { type FoundBatches, foundBatch } from "./found-batches.ts";
import { BATCH_FIELD, BATCH_FIELDS, type ScannedRun, type ScannedWindow } from "./window-scan.ts";

/** Consecutive batches of one partition in the memory of a window. */
export class BatchRun implements PartitionId {
  readonly topicId: number;
  readonly partition: number;
  /** The first offset, and the one after the last. Equal if the run is empty. */
  readonly from: number;
  readonly to: number;
  readonly #window: ScannedWindow;
  readonly #firstRow: number;
  readonly #count: number;

  constructor({ topicId, partition, firstRow, rowCount }: ScannedRun, window: ScannedWindow) {
    this.topicId = topicId;
    this.partition = partition;
    this.#window = window;
    this.#firstRow = firstRow;
    this.#count = rowCount;
    this.from =
      rowCount === 0 ? 0 : batchBaseOffset(window.bytes, this.#field(0, BATCH_FIELD.position));
    this.to = rowCount === 0 ? 0 : this.#field(rowCount - 1, BATCH_FIELD.endOffset);
  }

  /** Adds copies of the next batches, as adjacent views of one buffer. Returns their number. */
  addTo(found: FoundBatches): number {
    const { topicId, partition } = this;
    const first = firstIndexWhere(
      this.#count,
      (row) => this.#field(row, BATCH_FIELD.endOffset) > found.next,
    );
    let end = first;
    let bytes = 0;
    // This includes the first batch that does not fit, from which `found` learns that it is full.
    while (end < this.#count && (end === first || bytes <= found.roomBytes))
      bytes += this.#field(end++, BATCH_FIELD.length);
    const position = this.#field(first, BATCH_FIELD.position);
    const { buffer, byteOffset } = Buffer.from(
      this.#window.bytes.subarray(position, position + bytes),
    );
    for (let row = first, at = 0; row < end; row++) {
      const length = this.#field(row, BATCH_FIELD.length);
      const batch = new Uint8Array(buffer, byteOffset + at, length);
      const part = { topicId, partition, batch };
      const entry = {
        index: this.#field(row, BATCH_FIELD.index),
        baseOffset: this.#field(row, BATCH_FIELD.baseOffset),
        appendedAt: this.#field(row, BATCH_FIELD.appendedAt),
      };
      if (!found.take(foundBatch(hasErasedRecords(batch) ? withoutTrailer(part) : part, entry)))
        break;
      at += length;
    }
    return end - first;
  }

  #field(row: number, field: number): number {
    return this.#window.batches[(this.#firstRow + row) * BATCH_FIELDS + field] as number;
  }
}
