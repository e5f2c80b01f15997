import { isCompressed } from "#base";
import type { Sharer } from "#base";
import { inflateSmallBatch } from "#storage/compression";
import { storedBatchError } from "../failures.ts";
import * as baseLimits from "../../../base/limits.ts";
import { isStoredLarge } from "./large-batches.ts";
import type { Run } from "./page.ts";

/** Wraps the batches in a `Run`. Returns undefined if any of them is compressed or too large for a page. */
export function asPlainRun(batches: readonly Uint8Array[]): Run | undefined {
  return batches.some(isCompressed) || batches.some(isStoredLarge)
    ? undefined
    : { batches, inflated: undefined };
}

/**
 * Decompresses batches off the event loop. The result may contain only a prefix of `batches`: it stops after
 * `readChunkBytes` of decompressed data, or before a batch that is unreadable or too large for a page.
 *
 * If the first batch is too large, the result contains only that batch and has `isLarge` set. If the first batch is
 * unreadable, the promise rejects.
 */
export async function inflateRun(batches: readonly Uint8Array[], sender?: Sharer): Promise<Run> {
  const inflated = new Map<Uint8Array, Uint8Array>();
  const endedAt = (large: number): Run => ({
    batches: batches.slice(0, Math.max(large, 1)),
    inflated,
    isLarge: large === 0,
  });
  let bytes = 0;
  for (const [index, batch] of batches.entries()) {
    if (isStoredLarge(batch)) return endedAt(index);
    if (!isCompressed(batch)) continue;
    if (bytes >= baseLimits.readChunkBytes) return { batches: batches.slice(0, index), inflated };
    const small = await inflateSmallBatch(batch, sender).catch((caught: unknown) => {
      if (index === 0) throw storedBatchError(caught);
    });
    if (small === undefined || small.hasOversizedRecord) return endedAt(index);
    inflated.set(batch, small.records);
    bytes += small.records.length;
  }
  return { batches, inflated };
}
