/**
 * A *sorted chunk* stores a sequence of frames with their batches grouped by partition, so that one partition can be
 * read without loading the others. The chunk is padded to the exact length of those frames, so indexes can store the
 * positions of the frames. A sorted file is still shorter than the plain one, because it is written with fewer fences.
 *
 *     head · directory · pieces · literals · runs · zeros · copy
 *
 * A *run* contains consecutive batches of one partition, and a checksum. The directory lists the runs. The pieces and
 * literals form the *skeleton*: the instructions for reconstructing the original frames (`skeleton.ts`). The copy repeats
 * the head, the directory and the pieces (`chunk-metadata.ts`). `docs/internals/format.md` describes the encoding.
 */
import { BATCH_PREFIX_BYTES, getU32, putU32, VarintReader } from "#base";
import { crc32 } from "../format/entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";

/** "PLSC". This is not a valid frame length, so a reader can tell a chunk from a frame. */
const MAGIC = 0x43534c50;
export const CHUNK_HEAD_BYTES = 32;
export const RUN_CHECKSUM_BYTES = 4;
/** The largest sorted chunk that a reader accepts. */
export const CHUNK_BYTES_MAX: number = 16 * 2 ** 20;

const HEAD_FIELDS = [
  "sizeBytes",
  "directoryBytes",
  "directoryChecksum",
  "piecesBytes",
  "piecesChecksum",
  "literalBytes",
] as const;
const HEAD_FIELDS_AT = 8;

export type ChunkHead = Readonly<Record<(typeof HEAD_FIELDS)[number], number>>;

/** A sorted chunk in a segment's file, or in the section `log` of a pack. */
export interface SortedChunk extends ChunkHead {
  readonly position: number;
}

export function startsSortedChunk(bytes: Uint8Array, at: number): boolean {
  return getU32(bytes, at) === MAGIC;
}

export function writeChunkHead(into: Uint8Array, head: ChunkHead): void {
  putU32(into, 0, MAGIC);
  for (const [n, field] of HEAD_FIELDS.entries()) putU32(into, HEAD_FIELDS_AT + 4 * n, head[field]);
  putU32(into, 4, crc32(into.subarray(HEAD_FIELDS_AT, CHUNK_HEAD_BYTES)));
}

/** Decodes the chunk header at byte position `at`. Returns undefined if there is no intact header there. */
export function readChunkHead(bytes: Uint8Array, at: number): ChunkHead | undefined {
  if (at + CHUNK_HEAD_BYTES > bytes.length || !startsSortedChunk(bytes, at)) return undefined;
  const fields = bytes.subarray(at + HEAD_FIELDS_AT, at + CHUNK_HEAD_BYTES);
  if (checksumOf(fields) !== getU32(bytes, at + 4)) return undefined;
  const head = Object.fromEntries(
    HEAD_FIELDS.map((field, n) => [field, getU32(fields, 4 * n)]),
  ) as ChunkHead;
  return runsStart(head) <= head.sizeBytes && head.sizeBytes <= CHUNK_BYTES_MAX ? head : undefined;
}

/** This and the next two functions return the start of a section, relative to the chunk. */
export function piecesStart({ directoryBytes }: ChunkHead): number {
  return CHUNK_HEAD_BYTES + directoryBytes;
}
export function literalsStart(head: ChunkHead): number {
  return piecesStart(head) + head.piecesBytes;
}
export function runsStart(head: ChunkHead): number {
  return literalsStart(head) + head.literalBytes;
}

/** The head and the directory of an intact chunk. */
export function directoryOf(chunk: Uint8Array): Uint8Array {
  return chunk.subarray(0, piecesStart(readChunkHead(chunk, 0) as ChunkHead));
}

/** Verifies the checksum of the pieces. `start` must cover the chunk from its start up to its literals. */
export function hasIntactPieces(head: ChunkHead, start: Uint8Array): boolean {
  return checksumOf(start.subarray(piecesStart(head), literalsStart(head))) === head.piecesChecksum;
}

export function checksumOf(bytes: Uint8Array): number {
  return crc32(bytes) >>> 0;
}

/** The fields of an entry that readers of its batches need. */
export interface EntryPlace {
  readonly index: number;
  readonly baseOffset: number;
  readonly appendedAt: number;
}

/**
 * Describes a run (consecutive batches of one partition) in the chunk's directory. The run itself is stored as its
 * batches, then the `EntryPlace` of each batch, then a checksum.
 */
export interface Run extends PartitionId {
  /** The first offset, and the one after the last. */
  readonly from: number;
  readonly to: number;
  /** The position of the run in its chunk. */
  readonly position: number;
  readonly batchBytes: number;
  readonly sizeBytes: number;
  /**
   * Whether the run's batches can be returned to any reader unmodified. False if the run contains a transactional
   * batch, a gap batch (offsets without records) or a batch with a trailer.
   */
  readonly isPlain: boolean;
  /** The `EntryPlace` of the run's first batch is stored as a delta from this value. All runs of a chunk share it. */
  readonly base: EntryPlace;
}

/** The runs of a chunk, sorted by partition and offset. Undefined if the directory is damaged. */
export function decodeDirectory(head: ChunkHead, bytes: Uint8Array): Run[] | undefined {
  if (bytes.length !== head.directoryBytes || checksumOf(bytes) !== head.directoryChecksum) {
    return undefined;
  }
  const reader = new VarintReader(bytes, 0, bytes.length);
  const base = { index: reader.read(), baseOffset: reader.read(), appendedAt: reader.read() };
  const runs: Run[] = [];
  let last = { topicId: 0, partition: 0, to: 0 };
  let position = runsStart(head);
  while (reader.at < reader.end) {
    const topicId = last.topicId + reader.read();
    const partition = last.partition + reader.read();
    const from = last.to + reader.read();
    const to = from + reader.read();
    const flaggedBytes = reader.read();
    const batchBytes = flaggedBytes >> 1;
    const isPlain = (flaggedBytes & 1) === 1;
    const sizeBytes = batchBytes + reader.read() + RUN_CHECKSUM_BYTES;
    const run = { topicId, partition, from, to, position, batchBytes, sizeBytes, isPlain, base };
    runs.push((last = run));
    position += sizeBytes;
  }
  // An invalid varint decodes as NaN, which fails this comparison.
  return position <= head.sizeBytes ? runs : undefined;
}

/** Verifies the checksum of a run. `bytes` must be the whole run. */
export function isIntactRun(run: Run, bytes: Uint8Array): boolean {
  const end = run.sizeBytes - RUN_CHECKSUM_BYTES;
  return (
    bytes.length === run.sizeBytes && checksumOf(bytes.subarray(0, end)) === getU32(bytes, end)
  );
}

/**
 * The first varint of an encoded `EntryPlace` is the entry index delta times `indexFactor`, plus these flags. Each flag
 * indicates an optional varint: the length of the batch's trailer, or the base offset delta.
 */
export const PLACE = { hasTrailer: 1, hasBaseOffset: 2, indexFactor: 4 } as const;

/** Steps through the batches of an intact run, without an allocation. */
export class RunCursor implements EntryPlace {
  /** The byte range of the current batch within the run, including the batch's trailer. */
  start = 0;
  end = 0;
  index: number;
  baseOffset: number;
  appendedAt: number;
  readonly #view: DataView;
  readonly #places: VarintReader;

  constructor({ base, batchBytes, sizeBytes }: Run, bytes: Uint8Array) {
    ({ index: this.index, baseOffset: this.baseOffset, appendedAt: this.appendedAt } = base);
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, batchBytes);
    this.#places = new VarintReader(bytes, batchBytes, sizeBytes - RUN_CHECKSUM_BYTES);
  }

  /** Advances to the run's next batch. Returns false if there is none. */
  next(): boolean {
    const places = this.#places;
    if (places.at === places.end) return false;
    const flagged = places.read();
    const flags = flagged % PLACE.indexFactor;
    this.index += (flagged - flags) / PLACE.indexFactor;
    this.appendedAt += places.read();
    if ((flags & PLACE.hasBaseOffset) !== 0) this.baseOffset += places.read();
    const trailerBytes = (flags & PLACE.hasTrailer) === 0 ? 0 : places.read();
    this.start = this.end;
    this.end += BATCH_PREFIX_BYTES + this.#view.getInt32(this.start + 8) + trailerBytes;
    return true;
  }
}
