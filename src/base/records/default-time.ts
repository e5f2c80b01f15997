import { decodeBatch } from "./batch-read.ts";
import { stampUniformTime } from "./batch-time.ts";
import { encodeBatch } from "./batch-write.ts";
import { readBatchHeader } from "./batch.ts";

/** Replaces each zero timestamp in an uncompressed batch with `nowMs`. May modify the batch in place. */
export function withDefaultTime(batch: Uint8Array, nowMs: number): Uint8Array {
  const header = readBatchHeader(batch);
  if (header.maxTimestamp === 0) {
    stampUniformTime(batch, nowMs);
    return batch;
  }
  const { producerId: id, producerEpoch: epoch, baseSequence: sequence } = header;
  const stamp = id < 0 ? undefined : { id, epoch, sequence };
  return encodeBatch(decodeBatch(batch), { nowMs, stamp });
}
