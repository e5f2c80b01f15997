/** Reads a partition's batches through a segment's index. Each index row maps an offset to a file position. */
import { type Entry, Semaphore } from "#base";
import { memoryPlan } from "#memory";
import * as baseLimits from "../../../base/limits.ts";
import { FileWindow } from "../disk/file-window.ts";
import { BAD_FRAME, claimedFrameBytes, frameIsIntact } from "../format/entry.ts";
import { frameType, readEntry } from "../format/entry.ts";
import { FRAME_HEAD_BYTES, hasParts, isForOthers, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { clientFlow } from "../segment/flows.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { Segment } from "../segment/segment.ts";
import { type FoundBatch, type FoundBatches, foundBatch, ROW_READ_BYTES } from "./found-batches.ts";

/** The maximum number of index rows that a read fetches at a time, before it loads the batches that they point to. */
export const INDEX_ROWS_MAX = 128;
/** Index rows whose file positions are at most this far apart form a *group*, which is loaded with one disk read. */
const GAP_BYTES_MAX = 64 * 1024;
/**
 * The maximum file range of a group of index rows. Splitting longer ranges lets one group's checksums be verified while
 * the next group is being read.
 */
const GROUP_BYTES_MAX = 256 * 1024;
/**
 * The larger group size for bulk reads (those that set `lastBatchBytes`). For these, saving event loop time matters
 * more than read latency.
 */
const BULK_GROUP_BYTES_MAX = 1024 * 1024;
/** The maximum number of groups of index rows that one read loads concurrently. */
export const GROUPS_MAX = 8;

/** A segment, or a `.kept` file, which keeps a cold segment's batches of internal topics on the local disk. */
type BatchFile = Pick<Segment, "partRows" | "withFile" | "sizeBytes">;

/**
 * Looks up the partition's batches in a segment's index, and adds them to `found`. A caller that has already loaded the
 * index rows for `found.next` can pass them as `firstRows`.
 */
export async function readSegment(
  segment: BatchFile,
  id: PartitionId,
  found: FoundBatches,
  firstRows?: readonly PartRow[],
): Promise<void> {
  const flow = clientFlow(id, found.expectedBytes);
  for (let known = firstRows; ; known = undefined) {
    const before = found.next;
    const rows = known ?? (await segment.partRows(id, before, INDEX_ROWS_MAX, flow));
    const continues = await readRows(segment, id, found, rows);
    if (!continues || rows.length < INDEX_ROWS_MAX || found.next === before) return;
  }
}

/**
 * Reads the batches that the index rows point to, and adds them to `found`. Returns false if the read must stop because
 * `found` is full, a batch is damaged or missing, or the deadline has passed.
 */
export async function readRows(
  segment: BatchFile,
  id: PartitionId,
  found: FoundBatches,
  rows: readonly PartRow[],
): Promise<boolean> {
  for (let at = 0; at < rows.length;) {
    const groups = groupsOf(wantedOf(rows.slice(at), found), found.bulkBytes).slice(0, GROUPS_MAX);
    const reads = groups.map((group, i) =>
      readGroup(segment, group, id, found, i > 0, found.largeBytes),
    );
    for (const { batches, isDamaged, isPostponed } of await Promise.all(reads)) {
      for (const batch of batches) if (!found.take(batch)) return false;
      if (isPostponed) break;
      at += (groups.shift() as PartRow[]).length;
      if (!isDamaged) continue;
      found.hasGap = true;
      return false;
    }
    if (found.isLate) return false;
  }
  return true;
}

/**
 * Returns as many of the first index rows as are probably needed to fill the read, but at least one. The index stores
 * no batch sizes, so rows are included until two estimates both say that the read is full:
 *
 * - The distance in the file from the first row, which is an upper bound on the size of the batches in between.
 * - The number of records, assuming that they are as large as those already read.
 */
function wantedOf(rows: readonly PartRow[], found: FoundBatches): readonly PartRow[] {
  const { remainingBytes, expectedEnd, largeBytes } = found;
  if (largeBytes > 0) return rows.slice(0, Math.max(1, Math.floor(remainingBytes / largeBytes)));
  const end = (rows[0] as PartRow).position + remainingBytes;
  const count = rows.findIndex(({ position, offset }) => position >= end && offset >= expectedEnd);
  return count < 0 ? rows : rows.slice(0, Math.max(1, count));
}

export function batchesIn(entry: Entry, id: PartitionId): FoundBatch[] {
  return partsIn(entry)
    .filter(({ topicId, partition }) => topicId === id.topicId && partition === id.partition)
    .map((part) => foundBatch(part, entry));
}

/**
 * Groups index rows with nearby file positions, so that each group needs one disk read. `bulkBytes` is the expected
 * batch size at each row. These bytes are needed anyway, so they do not count toward `GAP_BYTES_MAX`.
 */
export function groupsOf(rows: readonly PartRow[], bulkBytes = 0): PartRow[][] {
  const groupBytesMax = bulkBytes > 0 ? BULK_GROUP_BYTES_MAX : GROUP_BYTES_MAX;
  const groups: PartRow[][] = [];
  let group: PartRow[] = [];
  for (const row of rows) {
    const start = group[0]?.position ?? row.position;
    const gap = row.position - (group.at(-1)?.position ?? row.position);
    const isFar =
      gap - bulkBytes > GAP_BYTES_MAX || row.position - start + bulkBytes > groupBytesMax;
    // Never emit an empty group, which could happen because a single batch can exceed the group size.
    if (isFar && group.length > 0) {
      groups.push(group);
      group = [];
    }
    group.push(row);
  }
  if (group.length > 0) groups.push(group);
  return groups;
}

export interface GroupRead {
  readonly batches: readonly FoundBatch[];
  /** Whether the read stopped at a damaged frame, after which there may be more batches. */
  readonly isDamaged: boolean;
  /** Set if a speculative read stopped before a large frame. */
  readonly isPostponed?: true;
}

/**
 * Reads the partition's batches that the index rows in `group` point to. Stops at the first damaged frame.
 *
 * Set `isAhead` for a speculative read-ahead. Many of these run concurrently, so each stops before a large frame
 * instead of loading it.
 *
 * `expectedBytes` estimates the size of the batch that the last row points to. With a good estimate, one disk call
 * loads the whole group.
 */
export function readGroup(
  segment: BatchFile,
  group: readonly PartRow[],
  id: PartitionId,
  reader?: Pick<FoundBatches, "expectedBytes" | "onRead">,
  isAhead = false,
  expectedBytes = 0,
): Promise<GroupRead> {
  const first = (group[0] as PartRow).position;
  const last = (group.at(-1) as PartRow).position;
  const loadEnd = last + expectedBytes + ROW_READ_BYTES;
  const flow = reader && clientFlow(id, reader.expectedBytes);
  reader?.onRead?.(last - first + ROW_READ_BYTES);
  return segment.withFile(async (file) => {
    const { sizeBytes } = segment;
    const window = new FileWindow(file, sizeBytes, ROW_READ_BYTES);
    await window.load(first, Math.max(0, Math.min(loadEnd, sizeBytes) - first));
    const batches: FoundBatch[] = [];
    for (const [i, row] of group.entries()) {
      const rowEnd = row.position + baseLimits.indexIntervalBytes;
      const end = Math.min(rowEnd, group[i + 1]?.position ?? sizeBytes, sizeBytes);
      for (let position = row.position; position < end;) {
        const total = (await window.load(position, 4))
          ? claimedFrameBytes(window.bytes, window.at(position))
          : BAD_FRAME;
        const hasHead = total !== BAD_FRAME && (await window.load(position, FRAME_HEAD_BYTES));
        if (hasHead && isForOthers(window.bytes, window.at(position), total, id)) {
          position += total;
          continue;
        }
        if (isAhead && total > baseLimits.entryPayloadBytesMax) {
          return { batches, isDamaged: false, isPostponed: true };
        }
        const isWhole = total !== BAD_FRAME && (await loadFrame(window, position, total));
        const at = window.at(position);
        if (!isWhole || !frameIsIntact(window.bytes, at, total)) {
          return { batches, isDamaged: true };
        }
        position += total;
        if (!hasParts(frameType(window.bytes, at))) continue;
        batches.push(...batchesIn(readEntry(window.bytes, at, total), id));
      }
    }
    return { batches, isDamaged: false };
  }, flow);
}

/** Created on first use, because the memory limit is not known yet when this module is loaded. */
let largeReads: Semaphore | undefined;

/**
 * Only `largeEntryReads` large frames are read at a time. That limits their memory, and the checksum work in one
 * turn of the event loop.
 */
function loadFrame(window: FileWindow, position: number, bytes: number): Promise<boolean> {
  if (bytes <= baseLimits.entryPayloadBytesMax) return window.load(position, bytes);
  largeReads ??= new Semaphore(memoryPlan().largeEntryReads);
  return largeReads.run(() => window.load(position, bytes));
}
