/**
 * Verifies a newly sorted chunk against the original frames. All servers sort with the same code, so one bug could
 * corrupt a record on every replica. The chunk is therefore used only if both ways of reading it return the original
 * content: restoring the frames, and reading each partition's batches directly.
 */
import { batchBaseOffset, batchEndOffset, freeBuffer, isPlainBatch } from "#base";
import { PartitionMap } from "../topics/partition-map.ts";
import { visitBatches } from "./chunk-batches.ts";
import { CHUNK_HEAD_BYTES, decodeDirectory, isIntactRun, piecesStart } from "./chunk-format.ts";
import { type ChunkHead, readChunkHead, type Run, RunCursor } from "./chunk-format.ts";
import { hasMetadataCopy } from "./chunk-metadata.ts";
import { restoreChunk } from "./skeleton.ts";

export function provesChunk(chunk: Buffer, frames: Buffer): boolean {
  const head = readChunkHead(chunk, 0);
  if (head === undefined || !hasMetadataCopy(head, chunk, chunk)) return false;
  const restored = restoreChunk(chunk);
  if (restored === undefined) return false;
  const isSame = restored.equals(frames);
  freeBuffer(restored.buffer);
  return isSame && hasAllBatches(head, chunk, frames);
}

/**
 * Whether the chunk's runs list every batch of the original frames, in order and with the right `EntryPlace`. The
 * content of the batches is not checked, because the caller has already compared it.
 */
function hasAllBatches(head: ChunkHead, chunk: Buffer, frames: Buffer): boolean {
  const runs = decodeDirectory(head, chunk.subarray(CHUNK_HEAD_BYTES, piecesStart(head)));
  if (runs === undefined) return false;
  const bytesOf = (run: Run): Buffer => chunk.subarray(run.position, run.position + run.sizeBytes);
  /** Per partition, a stack of the runs with unvisited batches. The next run is on top. */
  const left = new PartitionMap<{ run: Run; cursor: RunCursor; next: number }[]>();
  for (const run of runs.toReversed()) {
    if (!isIntactRun(run, bytesOf(run))) return false;
    const own = left.get(run) ?? [];
    own.push({ run, cursor: new RunCursor(run, bytesOf(run)), next: run.from });
    left.set(run, own);
  }
  let mismatches = 0;
  visitBatches(frames, (id, start, end, entry) => {
    const own = left.get(id);
    const open = own?.at(-1);
    if (open?.cursor.next() !== true) {
      mismatches++;
      return;
    }
    const { run, cursor } = open;
    const isSame =
      open.next === batchBaseOffset(frames, start) &&
      open.next === batchBaseOffset(chunk, run.position + cursor.start) &&
      cursor.end - cursor.start === end - start &&
      cursor.index === entry.index &&
      cursor.baseOffset === entry.baseOffset &&
      cursor.appendedAt === entry.appendedAt &&
      (!run.isPlain || isPlainBatch(frames, start));
    if (!isSame) mismatches++;
    open.next = batchEndOffset(frames, start);
    if (cursor.end === run.batchBytes && open.next === run.to && !cursor.next()) own?.pop();
  });
  return mismatches === 0 && [...left].every((own) => own.length === 0);
}
