import { BATCH_OVERHEAD_BYTES, getU32, getU64, isEmptiedBatch } from "#base";
import { claimedFrameBytes, ENTRY_HEADER_BYTES, frameType, readFrame } from "../format/entry.ts";
import { hasParts, PART_HEAD_BYTES, partsStart } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Entry } from "#base";

/** Receives the byte range of a batch, including its trailer. `id` is valid only during the call. */
export type BatchVisitor = (id: PartitionId, start: number, end: number, entry: Entry) => void;

/**
 * Calls `onBatch` for each batch of a named topic in `frames`, which must already be verified. Batches whose records
 * were removed are skipped. No object is allocated per batch. `onFrame` is called before the batches of each frame, and
 * receives the entry only if its type can have such batches.
 */
export function visitBatches(
  frames: Uint8Array,
  onBatch: BatchVisitor,
  onFrame?: (position: number, entry: Entry | undefined) => void,
): void {
  const id = { topicId: 0, partition: 0 };
  for (let position = 0, total; position < frames.length; position += total) {
    total = claimedFrameBytes(frames, position);
    const hasBatches = hasParts(frameType(frames, position));
    const entry = hasBatches ? readFrame(frames, position, total) : undefined;
    onFrame?.(position, entry);
    if (entry === undefined) continue;
    for (let at = position + ENTRY_HEADER_BYTES + partsStart(entry); at < position + total;) {
      id.topicId = getU64(frames, at);
      id.partition = getU32(frames, at + 8);
      const start = at + PART_HEAD_BYTES;
      at = start + getU32(frames, at + 12);
      if (at - start !== BATCH_OVERHEAD_BYTES || !isEmptiedBatch(frames.subarray(start, at))) {
        onBatch(id, start, at, entry);
      }
    }
  }
}
