/** Reads the batches of a partition from the entries that its index names. */
import { type Entry, Semaphore } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { FileWindow } from "../disk/file-window.ts";
import { BAD_FRAME, claimedFrameBytes, frameIsIntact } from "../format/entry.ts";
import { frameType, readEntry } from "../format/entry.ts";
import { FRAME_HEAD_BYTES, hasParts, isForOthers, partsIn } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { Segment } from "../segment/segment.ts";
import { type FoundBatch, type FoundBatches, foundBatch, ROW_READ_BYTES } from "./found-batches.ts";
import { clientFlow } from "./reader.ts";

/** The maximum number of index rows that are read and followed in one step. */
export const INDEX_ROWS_MAX = 128;
/** Rows that are closer than this are read together. */
const GAP_BYTES_MAX = 64 * 1024;
/** A longer group is divided, so that one part is verified while the next one is read. */
const GROUP_BYTES_MAX = 256 * 1024;
/** Replaces `GROUP_BYTES_MAX` for reads with `lastBatchBytes`, where event loop time matters more than read latency. */
const BULK_GROUP_BYTES_MAX = 1024 * 1024;
/** Groups of rows that are read concurrently. */
export const GROUPS_MAX = 8;

/** A segment, or the `.kept` file of a cold one. */
type BatchFile = Pick<Segment, "partRows" | "withFile" | "sizeBytes">;

/**
 * Adds a segment's batches to `found`, using its index. `firstRows` are the index rows from the next offset, if the
 * caller has already read them.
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

/** Adds the batches of these rows. Returns false if the read must end. */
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
 * The leading rows whose batches probably fit into the read; at least one. The index stores no sizes, so this uses two
 * estimates: the batches before a row are no larger than its distance from the first row, and records are usually as
 * large as those already read.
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

/** Groups nearby rows, so that each group needs one read. The `bulkBytes` after a row do not count toward a gap. */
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
 * The batches of a partition that belong to these rows, up to the first damaged frame. With `isAhead`, the read is
 * speculative and one of many concurrent reads, so it loads no large frame. If the last row has a batch of about
 * `expectedBytes`, one disk call is enough.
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

const largeReads = new Semaphore(limits.largeEntryReadsMax);

/**
 * Only `largeEntryReadsMax` large frames are read at a time. That limits their memory, and the checksum work in one
 * turn of the event loop.
 */
function loadFrame(window: FileWindow, position: number, bytes: number): Promise<boolean> {
  if (bytes <= baseLimits.entryPayloadBytesMax) return window.load(position, bytes);
  return largeReads.run(() => window.load(position, bytes));
}
