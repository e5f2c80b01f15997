import { setImmediate as nextTurn } from "node:timers/promises";
import { BATCH_CODEC, claimedInflatedBytes, Semaphore, unsupportedCompression } from "#base";
import type { InflateInChunksOptions, Sharer } from "#base";
import { gunzipInPool, gunzipNow } from "./gzip.ts";
import * as limits from "./limits.ts";
import { LzOutput } from "./lz-output.ts";
import type { LzDecoder } from "./lz-output.ts";
import { decodeLz4 } from "./lz4.ts";
import { decodeSnappy } from "./snappy.ts";

/**
 * Limits concurrent decompressions on this event loop. Compaction in a worker thread is not counted here, so the
 * process can exceed the limit by one.
 */
const slots: Semaphore = new Semaphore(limits.inflationsMax);

/**
 * Blocks within these compressed and decompressed sizes are decompressed synchronously. That is faster than waiting for
 * the semaphore or dispatching to the thread pool.
 */
const SHORT_BLOCK_BYTES_MAX = 4 * 1024;
const SHORT_RESULT_BYTES_MAX = 256 * 1024;

let zstd:
  | { inflateZstd(block: Uint8Array, bytesMax: number, sender?: Sharer): Promise<Uint8Array> }
  | undefined;

const LZ_DECODERS: ReadonlyMap<number, LzDecoder> = new Map([
  [BATCH_CODEC.snappy, decodeSnappy],
  [BATCH_CODEC.lz4, decodeLz4],
]);

/**
 * Decompresses the records of a batch synchronously, to at most `bytesMax` bytes. Only for tools and
 * for short blocks, because it blocks the event loop. Throws `BATCH_TOO_LARGE` beyond the limit,
 * `CORRUPT_BATCH` if the block does not consist of whole frames of its codec, and
 * `UNSUPPORTED_COMPRESSION` for an unknown codec, and for zstd, whose decoder loads asynchronously.
 */
export function inflateBounded(
  block: Uint8Array,
  bytesMax: number,
  codec: number = BATCH_CODEC.gzip,
): Uint8Array {
  if (codec === BATCH_CODEC.gzip) return gunzipNow(block, bytesMax);
  const output = new LzOutput(bytesMax);
  const steps = lzDecoder(codec)(block, output);
  while (steps.next().done !== true);
  return output.view(0, output.length);
}

/**
 * Decompresses the records of a batch in chunks of `limits.inflatedChunkBytes`, without blocking the event loop: in
 * another thread, or chunk by chunk. At most `limits.inflationsMax` blocks are decompressed concurrently in this
 * process; the others wait for a slot. Rejects with the errors of `inflateBounded`, or with the error that `take`
 * throws.
 */
export async function inflateInChunks(
  block: Uint8Array,
  { bytesMax, take, codec = BATCH_CODEC.gzip, sender }: InflateInChunksOptions,
): Promise<void> {
  await slots.run(async () => {
    if (codec === BATCH_CODEC.gzip) return gunzipInPool(block, bytesMax, take);
    const whole = await decode(block, bytesMax, codec, sender);
    for (let at = 0; at < whole.length; at += limits.inflatedChunkBytes) {
      if (at > 0) await nextTurn();
      take(whole.subarray(at, at + limits.inflatedChunkBytes));
    }
  }, sender);
}

/** Like `inflateInChunks`, but returns the result as one array. */
export async function inflateWhole(
  block: Uint8Array,
  bytesMax: number,
  codec: number = BATCH_CODEC.gzip,
  sender?: Sharer,
): Promise<Uint8Array> {
  const claimedBytes = codec === BATCH_CODEC.gzip ? claimedInflatedBytes(block) : 0;
  if (block.length <= SHORT_BLOCK_BYTES_MAX && claimedBytes <= SHORT_RESULT_BYTES_MAX) {
    const shortMax = Math.min(bytesMax, SHORT_RESULT_BYTES_MAX);
    try {
      if (codec === BATCH_CODEC.zstd) return await decode(block, shortMax, codec);
      await nextTurn();
      return inflateBounded(block, shortMax, codec);
    } catch {
      // Retry below with the full size limit, because the output may simply be larger than `shortMax`. If the block is
      // really invalid, the retry throws too.
    }
  }
  return slots.run(() => decode(block, bytesMax, codec, sender), sender);
}

async function decode(
  block: Uint8Array,
  bytesMax: number,
  codec: number,
  sender?: Sharer,
): Promise<Uint8Array> {
  if (codec === BATCH_CODEC.zstd) {
    zstd ??= await import("./zstd.ts");
    return zstd.inflateZstd(block, bytesMax, sender);
  }
  const output = new LzOutput(bytesMax);
  if (codec === BATCH_CODEC.gzip) {
    // Preallocate the decompressed size that the gzip trailer declares, which usually avoids reallocating the output.
    // If the declared size is too small, the output buffer still grows as needed.
    output.reserve(Math.min(claimedInflatedBytes(block), bytesMax));
    await gunzipInPool(block, bytesMax, (chunk) => output.append(chunk, 0, chunk.length));
  } else {
    const steps = lzDecoder(codec)(block, output);
    while (steps.next().done !== true) await nextTurn();
  }
  return output.view(0, output.length);
}

function lzDecoder(codec: number): LzDecoder {
  const decoder = LZ_DECODERS.get(codec);
  if (decoder === undefined) throw unsupportedCompression(codec);
  return decoder;
}
