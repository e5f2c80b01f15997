/**
 * A row scan reads the small batches of one partition for a reader that shares no window with other readers. One job
 * visits only the entries that the index names, so it neither scans the rest of the log nor awaits a promise per batch.
 */
import { freeBuffer, heldEntries } from "#base";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Segment } from "../segment/segment.ts";
import { BatchRun } from "./batch-run.ts";
import type { FoundBatches } from "./found-batches.ts";
import { clientFlow } from "./reader.ts";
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
    // The run must contain the next offset. Otherwise `found` would mistake the start of the run for the end of a gap.
    if (run !== undefined && run.from <= found.next && found.next < run.to) run.addTo(found);
    freeBuffer(scanned.bytes.buffer);
  } finally {
    heldEntries.bytes -= 2 * bytesMax;
  }
  return found.next > (rows[rows.length >> 1] ?? first).offset && found.batches.length > 0;
}
