import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  ProglogError,
  recordBytes,
  replaceRecords,
} from "../base/index.ts";
import type { RecordInput } from "../base/index.ts";
import { encodeLz4 } from "../compression/index.ts";
import * as limits from "./limits.ts";

/**
 * Prepares a record of one log for an append to another. Batches of other clients can have negative times, such as
 * Kafka's −1 for "none". Single records cannot, so the copy gets the time of its append.
 */
export function toAppend<R extends RecordInput>(record: R): R {
  return (record.timestampMs ?? 0) < 0 ? { ...record, timestampMs: undefined } : record;
}

/**
 * A batch for a record with more bytes or headers than an append may have; undefined for all other records. Topics
 * accept such a record only as it came there: in a compressed batch that the server does not look into. Throws
 * `RECORD_TOO_LARGE` if it does not fit into one; `place` is the start of the message.
 */
export function oversizedBatch(record: RecordInput, place: string): Uint8Array | undefined {
  const bytes = recordBytes(record);
  const headers = record.headers?.length ?? 0;
  if (bytes <= limits.recordBytesMax && headers <= limits.recordHeadersMax) return undefined;
  const builder = new BatchBuilder({ bytesMax: Infinity });
  builder.addChecked(record, Date.now());
  const plain = builder.finish();
  const records = plain.subarray(BATCH_OVERHEAD_BYTES);
  if (records.length <= limits.readableBatchBytesMax && headers <= limits.readableHeadersMax) {
    const batch = replaceRecords(plain, encodeLz4(records), BATCH_CODEC.lz4);
    if (batch.length <= limits.batchBytesMax) return batch;
  }
  throw new ProglogError(
    "RECORD_TOO_LARGE",
    `${place} has ${bytes} bytes and ${headers} headers, and does not fit into an lz4 batch of ${limits.batchBytesMax} bytes: erase it in the original to copy the rest`,
  );
}
