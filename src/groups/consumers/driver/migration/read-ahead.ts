/**
 * Until compaction has copied them, the id rows of a busy topic are spread over many segments, which may be cold. Reading
 * those one after another can outlast the deadline of every call that waits for the conversion.
 */
import { batchEndOffset, withFetches } from "#base";
import { failureOf } from "#server/service";
import type { PartitionReader, ScannedLog } from "#server/service";
import { stateReadBytes } from "../../../../server/service/limits.ts";

const SLICES_MAX = 16;
const SLICE_OFFSETS_MIN = 8;
/** The key and the value of a row. */
const ROW_BYTES = 88;

/**
 * Splits a partition that no longer grows into slices, and reads the start of each concurrently. The result serves
 * reads from those batches, and passes all others to `log`, including those that have failed.
 */
export function readAhead(log: PartitionReader, signal: AbortSignal): ScannedLog {
  const { lowestOffset, highWatermark } = log;
  const length = Math.max(
    SLICE_OFFSETS_MIN,
    Math.ceil((highWatermark - lowestOffset) / SLICES_MAX),
  );
  const slices: Promise<Uint8Array[]>[] = [];
  for (let from = lowestOffset; from < highWatermark; from += length) {
    slices.push(readStart(log, from, Math.min(from + length, highWatermark), signal));
  }
  return {
    lowestOffset,
    highWatermark,
    async read(offset, maxBytes) {
      const batches = (await slices[Math.floor((offset - lowestOffset) / length)]) ?? [];
      const rest = batches.filter((batch) => batchEndOffset(batch) > offset);
      return rest.length > 0 ? rest : log.read(offset, maxBytes, signal);
    },
  };
}

async function readStart(
  log: PartitionReader,
  from: number,
  to: number,
  signal: AbortSignal,
): Promise<Uint8Array[]> {
  const batches: Uint8Array[] = [];
  let next = from;
  let leftBytes = stateReadBytes;
  const read = (): Promise<readonly Uint8Array[]> =>
    log.read(next, Math.min(leftBytes, (to - next) * ROW_BYTES), signal);
  try {
    while (next < to && leftBytes > 0) {
      for (const batch of await withFetches(read, "", signal)) {
        batches.push(batch);
        next = batchEndOffset(batch);
        leftBytes -= batch.length;
      }
    }
  } catch (caught) {
    failureOf(caught);
  }
  return batches;
}
