/**
 * The wire format in which a server streams a pack's content to a backup client. The receiver computes the indexes and
 * the digest, so the server reads its log only once. Integers are little-endian:
 *
 *     length u32 · the log state before the entries, encoded like a `.side` file
 *     for each read: length u32 · whole frames
 *     0 u32 · index after the last entry u64 · required commit index u64 · CRC-32 of these two u32
 *     only for a sparse pack: length u32 · the log state after the entries
 *
 * If the pack begins inside a sparse segment, the server cannot compute the initial log state. It then sends a length
 * of 0, followed by the first index after that segment as a u64. In that case the first entry may be a skip entry that
 * begins before the pack, and the receiver trims it.
 */
import { crc32 } from "node:zlib";
import { getU32, getU64, ProglogError, putU32, putU64 } from "#base";
import type { Entry } from "#base";
import { clipped, cursorOfMarker, encodeFrames, FrameReader, logWire } from "#storage/log";
import type { Cursor, Frames, PrefixMarker } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import * as logLimits from "../../log/limits.ts";
import * as limits from "../limits.ts";
import { ChunkReader } from "./chunk-reader.ts";
import { archivedStart, inSteps, PackBuilder } from "./pack.ts";
import type { Pack, PackOptions } from "./pack.ts";
import { isSamePlace } from "./row.ts";
import { PackSpool } from "./spool.ts";

const LENGTH_BYTES = 4;
const INDEX_BYTES = 8;
const END_BYTES = 20;

export function streamState(state: PrefixMarker): Iterable<Uint8Array> {
  return withLength([logWire.encodeMarker(state)]);
}

export function streamNoState(segmentEnd: number): Uint8Array {
  const bytes = new Uint8Array(LENGTH_BYTES + INDEX_BYTES);
  putU64(bytes, LENGTH_BYTES, segmentEnd);
  return bytes;
}

export function streamFrames(steps: readonly Frames[]): Iterable<Uint8Array> {
  return withLength(steps.map(({ bytes }) => bytes));
}

export function streamEnd(nextIndex: number, requiredCommitIndex: number): Uint8Array {
  const bytes = new Uint8Array(LENGTH_BYTES + END_BYTES);
  const end = bytes.subarray(LENGTH_BYTES);
  putU64(end, 0, nextIndex);
  putU64(end, 8, requiredCommitIndex);
  putU32(end, 16, crc32(end.subarray(0, 16)));
  return bytes;
}

function withLength(chunks: readonly Uint8Array[]): Uint8Array[] {
  const length = new Uint8Array(LENGTH_BYTES);
  const lengthBytes = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
  putU32(length, 0, lengthBytes);
  return [length, ...chunks.flatMap((chunk) => [...inSteps(chunk)])];
}

/**
 * Validates a stream from `PackSource.stream`, and builds a pack from it. The pack may keep references to the chunks,
 * so the caller must not reuse their buffers. Throws `UNAVAILABLE` if the stream is damaged or incomplete, or does not
 * begin at `fromIndex`.
 */
export function receivePack(
  chunks: AsyncIterable<Uint8Array>,
  fromIndex: number,
  options: PackOptions = {},
): Promise<Pack> {
  return PackSpool.with(options, (spool) => receiveInto(spool, chunks, fromIndex, options));
}

async function receiveInto(
  spool: PackSpool,
  chunks: AsyncIterable<Uint8Array>,
  fromIndex: number,
  options: PackOptions,
): Promise<Pack> {
  const reader = new ChunkReader(chunks, () => invalid("it is truncated"));
  try {
    const start =
      (await nextState(reader)) ??
      (await archivedStart(options, fromIndex, getU64(await reader.bytes(INDEX_BYTES), 0)));
    if (start.firstIndex !== fromIndex) {
      throw invalid(`it begins at index ${start.firstIndex}, not ${fromIndex}`);
    }
    const builder = await PackBuilder.after(start, options);
    await receiveFrames(reader, start, builder, spool);
    const end = await reader.bytes(END_BYTES);
    const after = (await reader.isAtEnd()) ? undefined : await nextState(reader);
    const { entries } = builder;
    const isWhole =
      (after === undefined
        ? !entries.hasSkips
        : isSamePlace(cursorOfMarker(after), entries.after)) &&
      getU32(end, 16) === crc32(end.subarray(0, 16)) &&
      getU64(end, 0) === entries.after.index &&
      entries.logBytes > 0;
    if (!isWhole || !(await reader.isAtEnd())) {
      throw invalid("its trailer does not match its entries");
    }
    return await builder.finishSpooled(getU64(end, 8), spool, after);
  } finally {
    await reader.close();
  }
}

async function receiveFrames(
  reader: ChunkReader,
  start: PrefixMarker,
  builder: PackBuilder,
  spool: PackSpool,
): Promise<void> {
  const decoder = new FrameReader(undefined, invalid);
  // `packBytesMax` is not an upper bound here, because a sparse pack extends to the end of its segment. Allow for the
  // largest segment, plus a margin because a segment's last entry can exceed the segment size limit.
  const bytesMax =
    baseLimits.segmentBytesHighest + 2 * (limits.readBytesMax + baseLimits.largeEntryBytesMax);
  for (;;) {
    const length = await nextLength(reader, bytesMax - builder.entries.logBytes);
    if (length === 0) return;
    for await (const chunk of reader.chunks(length)) {
      for (const taken of decoder.take(chunk)) {
        const isFirst = builder.entries.logBytes === 0;
        const frames = isFirst ? continuing(taken, cursorOfMarker(start)) : taken;
        builder.add(frames);
        await spool.add(frames.bytes);
      }
    }
    decoder.end();
  }
}

/**
 * Checks that the first received frames continue from `start`. If they begin with a skip entry that also covers earlier
 * indexes, trims it to begin at `start`.
 */
function continuing(frames: Frames, start: Cursor): Frames {
  const first = frames.entries[0] as Entry;
  const own = clipped(first, start);
  if (own.index !== start.index || own.baseOffset !== start.offset || own.term < start.term) {
    throw invalid(`entry ${start.index} is out of sequence with the preceding entries`);
  }
  return first.index === own.index ? frames : encodeFrames(frames.entries.with(0, own));
}

async function nextState(reader: ChunkReader): Promise<PrefixMarker | undefined> {
  const length = await nextLength(reader, logLimits.sideFileBytesMax);
  return length === 0 ? undefined : logWire.decodeMarker(await reader.bytes(length));
}

async function nextLength(reader: ChunkReader, lengthMax: number): Promise<number> {
  const length = getU32(await reader.bytes(LENGTH_BYTES), 0);
  if (length > lengthMax) throw invalid("it is too large");
  return length;
}

function invalid(why: string): ProglogError {
  return new ProglogError(
    "UNAVAILABLE",
    `the backup data received from the server is invalid: ${why}`,
  );
}
