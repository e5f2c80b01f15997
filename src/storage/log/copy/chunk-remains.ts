import { type Entry, ENTRY_TYPE, hasErasedRecords, ProglogError } from "#base";
import type { ChunkRemains } from "../cold/source.ts";
import { claimedFrameBytes, ENTRY_HEADER_BYTES, frameIndex, frameType } from "../format/entry.ts";
import { PART_HEAD_BYTES } from "../format/topic-entry.ts";
import { addIntactParts, type IntactParts } from "../segment/readable-entries.ts";
import {
  CHUNK_HEAD_BYTES,
  decodeDirectory,
  isIntactRun,
  literalsStart,
} from "../sorted/chunk-format.ts";
import { piecesStart, runsStart, type SortedChunk } from "../sorted/chunk-format.ts";
import { copySliceOf, mendMetadata } from "../sorted/chunk-metadata.ts";
import { Skeleton } from "../sorted/skeleton.ts";
import { FrameReader, intactFramesBytes } from "./frames.ts";

/**
 * Collects the remains of a chunk whose stored bytes are `bytes`. `indexed` has the frame positions from the offset
 * index, because release 0.7.0 stores consecutive literal frames as one piece.
 */
export function remainsOfChunk(
  chunk: SortedChunk,
  bytes: Buffer,
  indexed: readonly number[],
): ChunkRemains {
  const { from, to } = copySliceOf(chunk);
  mendMetadata(chunk, bytes, bytes.subarray(from, to));
  const byIndex = new Map<number, IntactParts>();
  const directory = bytes.subarray(CHUNK_HEAD_BYTES, piecesStart(chunk));
  let hasAllRuns = true;
  for (const run of decodeDirectory(chunk, directory) ?? []) {
    const own = bytes.subarray(run.position, run.position + run.sizeBytes);
    if (isIntactRun(run, own)) addIntactParts(byIndex, run, own);
    else hasAllRuns = false;
  }
  const skeleton = Skeleton.decode(chunk, bytes);
  const literals = bytes.subarray(literalsStart(chunk), runsStart(chunk));
  const frames =
    skeleton === undefined
      ? literalFrames(literals, hasAllRuns ? byIndex : new Map())
      : restoredFrames(chunk, bytes, skeleton, indexed);
  const entries = frames.flatMap(entriesIn);
  for (const { index } of entries) byIndex.delete(index);
  return { entries, partial: [...byIndex.values()].sort((a, b) => a.index - b.index) };
}

/**
 * Finds the intact frames in the literals without the pieces. It stops at the first literal whose length is uncertain,
 * because a wrong length could lead into a record, which a client can make look like a frame.
 */
function literalFrames(literals: Buffer, byIndex: ReadonlyMap<number, IntactParts>): Buffer[] {
  const starts = [0];
  for (let at = intactFramesBytes(literals); at + ENTRY_HEADER_BYTES <= literals.length;) {
    // A transaction entry is a literal without its batches, which are in runs.
    const { parts = [] } = byIndex.get(frameIndex(literals, at)) ?? {};
    const isKnown = parts.length > 0 && !parts.some(({ batch }) => hasErasedRecords(batch));
    if (!isKnown || frameType(literals, at) !== ENTRY_TYPE.transaction) break;
    const inRuns = parts.reduce((sum, { batch }) => sum + PART_HEAD_BYTES + batch.length, 0);
    const ownBytes = claimedFrameBytes(literals, at) - inRuns;
    if (ownBytes < ENTRY_HEADER_BYTES) break;
    starts.push((at += ownBytes));
    at += intactFramesBytes(literals.subarray(at));
  }
  return framesFrom(literals, starts);
}

function restoredFrames(
  chunk: SortedChunk,
  bytes: Buffer,
  skeleton: Skeleton,
  indexed: readonly number[],
): Buffer[] {
  const frames = Buffer.allocUnsafeSlow(chunk.sizeBytes);
  skeleton.restore(frames, 0, [{ from: 0, bytes }]);
  const starts = indexed.map((position) => position - chunk.position);
  return framesFrom(frames, [0, ...starts, ...skeleton.pieceStartsAfter(chunk, 0)]);
}

/** Returns each intact frame that begins at one of `starts`, or that follows an intact frame. */
function framesFrom(bytes: Buffer, starts: number[]): Buffer[] {
  const frames: Buffer[] = [];
  let at = 0;
  for (const start of starts.sort((a, b) => a - b)) {
    if (start < at) continue;
    const end = start + intactFramesBytes(bytes.subarray(start));
    for (at = start; at < end;) {
      frames.push(bytes.subarray(at, (at += claimedFrameBytes(bytes, at))));
    }
  }
  return frames;
}

function entriesIn(frame: Buffer): Entry[] {
  const reader = new FrameReader(undefined, (why) => new ProglogError("DATA_LOSS", why));
  return [...reader.takeChecked(frame)].flatMap(({ entries }) => entries);
}
