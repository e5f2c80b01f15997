import { setImmediate as nextTurn } from "node:timers/promises";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { assert, BATCH_CODEC, BATCH_OVERHEAD_BYTES, replaceRecords } from "#base";
import { COMPUTE_FLOW, scheduled } from "#threads";
import * as baseLimits from "../../base/limits.ts";
import { encodeLz4 } from "./lz4-encoder.ts";

/** The codecs that have an encoder. */
export type EncodedCodec = "gzip" | "lz4";

const gzipInPool = promisify(gzip);

/**
 * Compresses the records of an uncompressed batch. Returns the original batch if compression does not make it smaller.
 * gzip runs in the thread pool, and lz4 runs in a later event loop iteration.
 */
export async function compressBatch(batch: Uint8Array, codec: EncodedCodec): Promise<Uint8Array> {
  assert(batch.length <= baseLimits.largeBatchBytesMax, "servers accept the decompressed size");
  const records = batch.subarray(BATCH_OVERHEAD_BYTES);
  const block =
    codec === "gzip"
      ? await scheduled(COMPUTE_FLOW, () => gzipInPool(records))
      : encodeLz4(await nextTurn(records));
  return block.length < records.length ? replaceRecords(batch, block, BATCH_CODEC[codec]) : batch;
}
