/** Sets the timestamps in a batch header, as a Kafka broker does. */
import { setInt64 } from "./batch-write.ts";
import { BATCH_ATTRIBUTES, BATCH_CRC_START } from "./batch.ts";
import type { BatchHeader } from "./batch.ts";
import { crc32c } from "../checksums/crc32c.ts";

/** Gives all records of a batch the time of their append, in place. */
export function stampAppendTime(batch: Uint8Array, appendedAt: number): void {
  writeTime(batch, appendedAt, BATCH_ATTRIBUTES.logAppendTime);
}

/** Sets the timestamp, in place, of a batch whose records all share one timestamp. */
export function stampUniformTime(batch: Uint8Array, timeMs: number): void {
  setInt64(new DataView(batch.buffer, batch.byteOffset, batch.length), 27, timeMs);
  writeTime(batch, timeMs, 0);
}

/** Corrects the header's `maxTimestamp` in place, because some producers do not set it. */
export function correctNewestTime(batch: Uint8Array, header: BatchHeader, newestMs: number): void {
  if (header.maxTimestamp !== newestMs) writeTime(batch, newestMs, 0);
}

/** Whether the header's `maxTimestamp` is earlier than the first record's timestamp, and so must be wrong. */
export function lacksNewestTime({ attributes, baseTimestamp, maxTimestamp }: BatchHeader): boolean {
  return (attributes & BATCH_ATTRIBUTES.logAppendTime) === 0 && maxTimestamp < baseTimestamp;
}

function writeTime(batch: Uint8Array, timeMs: number, addedAttributes: number): void {
  const view = new DataView(batch.buffer, batch.byteOffset, batch.length);
  view.setInt16(21, view.getInt16(21) | addedAttributes);
  setInt64(view, 35, timeMs);
  view.setUint32(17, crc32c(batch, BATCH_CRC_START));
}
