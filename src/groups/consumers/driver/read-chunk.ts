import type { Sharer } from "#base";
import type { PartitionReader } from "#server/service";
import type { Chunk } from "./chunk.ts";
import * as limits from "./limits.ts";
import type { RecordCache } from "./record-cache.ts";

/**
 * Reads the chunk containing `offset`, which must be below the stable offset. Undefined if the record was deleted. Omit
 * `readBytes` to look up one record.
 */
export async function readChunk(
  cache: RecordCache,
  log: PartitionReader,
  offset: number,
  { readBytes, sender }: { readonly readBytes?: number; readonly sender: Sharer },
): Promise<Chunk | undefined> {
  for (let attempt = 0; attempt < limits.fetchAttemptsMax; attempt++) {
    if (offset < log.lowestOffset) return undefined;
    const chunk = cache.peek(log, offset);
    if (chunk !== undefined) return chunk;
    await cache
      .load(log, offset, readBytes ?? limits.headReadBytes, sender, log, readBytes === undefined)
      .catch((error: unknown) => {
        if (offset >= log.lowestOffset) throw error;
      });
  }
  throw cache.notKeptError();
}
