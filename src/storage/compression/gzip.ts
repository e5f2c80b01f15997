import { createGunzip, gunzipSync } from "node:zlib";
import { claimedInflatedBytes, isError, ProglogError } from "#base";
import { COMPUTE_FLOW, scheduled } from "#threads";
import { damaged, tooLarge, trailingBytes } from "./failures.ts";
import * as limits from "./limits.ts";

/** Smaller output buffers are not faster. */
const CHUNK_BYTES_MIN = 1_024;

/** Decompresses a block synchronously, to at most `bytesMax` bytes. */
export function gunzipNow(block: Uint8Array, bytesMax: number): Uint8Array {
  let inflated: Uint8Array;
  let consumedBytes: number;
  try {
    const { buffer, engine } = gunzipSync(block, {
      maxOutputLength: bytesMax,
      info: true,
    }) as unknown as { buffer: Uint8Array; engine: { bytesWritten: number } };
    inflated = buffer;
    consumedBytes = engine.bytesWritten;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") {
      throw tooLarge(bytesMax, cause);
    }
    // These errors indicate a bug or a failed allocation. Do not report them as corruption, or readers would skip the
    // batch as lost.
    if (cause instanceof TypeError || cause instanceof RangeError) throw ProglogError.from(cause);
    throw damaged("gzip", cause);
  }
  if (consumedBytes !== block.length) throw trailingBytes("gzip");
  return inflated;
}

/** Decompresses a block in the thread pool, in chunks of `limits.inflatedChunkBytes`. */
export function gunzipInPool(
  block: Uint8Array,
  bytesMax: number,
  take: (chunk: Uint8Array) => void,
): Promise<void> {
  return scheduled(COMPUTE_FLOW, () => gunzip(block, bytesMax, take));
}

function gunzip(
  block: Uint8Array,
  bytesMax: number,
  take: (chunk: Uint8Array) => void,
): Promise<void> {
  return new Promise((resolve, reject) => {
    // Allocate one extra byte, because the stream allocates another chunk whenever its buffer is exactly full.
    const claimed = Math.max(claimedInflatedBytes(block) + 1, CHUNK_BYTES_MIN);
    const stream = createGunzip({ chunkSize: Math.min(claimed, limits.inflatedChunkBytes) });
    let bytes = 0;
    stream.on("data", (chunk: Buffer) => {
      try {
        bytes += chunk.length;
        if (bytes > bytesMax) throw tooLarge(bytesMax);
        take(chunk);
      } catch (caught) {
        stream.destroy();
        reject(isError(caught) ? caught : ProglogError.from(caught));
      }
    });
    stream.on("error", (cause) => reject(damaged("gzip", cause)));
    stream.on("end", () => {
      if (stream.bytesWritten === block.length) resolve();
      else reject(trailingBytes("gzip"));
    });
    stream.end(block);
  });
}
