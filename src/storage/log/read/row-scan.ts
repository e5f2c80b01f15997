/**
 * A *row scan* reads one partition's small, scattered batches when a shared window (see `shared-windows.ts`) would not
 * benefit other readers. A single job reads just the entries that the partition's index rows point to. This avoids both
 * scanning the entries in between and awaiting a promise per batch.
 */
import { freeBuffer, heldEntries } from "#base";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { clientFlow } from "../segment/flows.ts";
import type { Segment } from "../segment/segment.ts";
import { BatchRun } from "./batch-run.ts";
import type { FoundBatches } from "./found-batches.ts";
import type { ScanPorts } from "./scan-jobs.ts";
import { runScan, wholePartition } from "./window-scan.ts";

/**
 * Adds the next batches to `found`. Returns false if fewer than half of the expected batches were read, because the
 * disk is slow or an entry is damaged. The caller then falls back to another read path, which reports any errors.
 */
export async function scanRows(
  ports: ScanPorts,
  segment: Segment,
  id: PartitionId,
  found: FoundBatches,
): Promise<boolean> {
  const flow = clientFlow(id, found.expectedBytes);
  const rows = await segment.partRows(id, found.next, limits.rowScanRowsMax, flow);
  const [first] = rows;
  if (first === undefined) return false;
  const bytesMax = Math.min(found.remainingBytes, limits.windowBytes) + limits.windowBatchBytesMax;
  // Copy the id into a plain object, because it is sent to a worker thread.
  const of = wholePartition(id);
  const range = {
    position: first.position,
    endPosition: segment.sizeBytes,
    wanted: { partitions: [of], wholeTopicId: undefined },
    rows: { of, positions: rows.map(({ position }) => position), bytesMax },
  };
  heldEntries.bytes += 2 * bytesMax;
  try {
    const scanned = await segment.withFile((file) => runScan(ports, file, range), flow);
    const run = scanned.runs[0] && new BatchRun(scanned.runs[0], scanned);
    // Only add the batches if they include the next wanted offset. If they began later, `found` would conclude that the
    // offsets in between are missing from the log.
    if (run !== undefined && run.from <= found.next && found.next < run.to) run.addTo(found);
    freeBuffer(scanned.bytes.buffer);
  } finally {
    heldEntries.bytes -= 2 * bytesMax;
  }
  return found.next > (rows[rows.length >> 1] ?? first).offset && found.batches.length > 0;
}
