/**
 * The *skeleton* of a sorted chunk is a list of instructions (*pieces*) for reconstructing the original frames byte for
 * byte. Each piece outputs an entry header, the next batch of a run, or a *literal* (bytes that are stored verbatim).
 *
 * Only the piece list is verified here. Literals and batches are copied unchecked, because the reconstructed frames
 * still have their original checksums. A corrupt byte in a literal or batch therefore damages only one entry, just as
 * in an unsorted file.
 */
import { ENTRY_TYPE, firstIndexWhere, getU32, VarintReader } from "#base";
import { ENTRY_HEADER_BYTES, restoreHeader } from "../format/entry.ts";
import { PART_HEAD_BYTES, writePartHead } from "../format/topic-entry.ts";
import { type ChunkHead, decodeDirectory, hasIntactPieces } from "./chunk-format.ts";
import { CHUNK_HEAD_BYTES, literalsStart, piecesStart, readChunkHead } from "./chunk-format.ts";
import { type Run, runsStart } from "./chunk-format.ts";

/**
 * The kinds of skeleton pieces, stored in each piece's first varint. For a batch, the value is `firstRun` plus the
 * number of the run that contains the batch.
 */
export const PIECE = { literal: 0, header: 1, firstRun: 2 } as const;
export const HEADER_CHECKSUM_BYTES = 4;
/**
 * The most bytes of `#heads` that one byte of the encoded piece list can expand to. The worst case is a batch piece,
 * where 2 bytes yield a part header. An entry header expands less, because its piece takes at least 10 bytes.
 */
const HEADS_BYTES_PER_LIST_BYTE = PART_HEAD_BYTES / 2;

/** A byte range within a chunk. */
export interface Slice {
  readonly from: number;
  to: number;
}

/** The bytes of a chunk from the position `from` on. */
export interface LoadedSlice {
  readonly from: number;
  readonly bytes: Buffer;
}

export class Skeleton {
  /**
   * The frames are restored by a sequence of copy steps. This array has each step's destination position in the frames,
   * followed by the end position of the last step.
   */
  readonly #starts: Int32Array;
  /**
   * For each copy step, the position in the chunk to copy from. A negative value `n` means position `~n` in `#heads`.
   */
  readonly #sources: Int32Array;
  /** The decoded entry headers and part headers (the header before each batch). The chunk stores them compactly. */
  readonly #heads: Buffer;

  private constructor(starts: Int32Array, sources: Int32Array, heads: Buffer) {
    this.#starts = starts;
    this.#sources = sources;
    this.#heads = heads;
  }

  /** `bytes` must cover the chunk from its start up to its literals. Returns undefined if the skeleton is damaged. */
  static decode(head: ChunkHead, bytes: Uint8Array): Skeleton | undefined {
    const runs = decodeDirectory(head, bytes.subarray(CHUNK_HEAD_BYTES, piecesStart(head)));
    const pieces = bytes.subarray(piecesStart(head), literalsStart(head));
    if (runs?.[0] === undefined || !hasIntactPieces(head, bytes)) return undefined;
    const { base } = runs[0];
    const header = { ...base, term: 0, type: ENTRY_TYPE.topicRecords, recordCount: 0 };
    const reader = new VarintReader(pieces, 0, pieces.length);
    const starts = new Int32Array(pieces.length + 1);
    const sources = new Int32Array(pieces.length);
    const heads = Buffer.allocUnsafeSlow(HEADS_BYTES_PER_LIST_BYTE * pieces.length);
    const runEnds = Int32Array.from(runs, ({ position }) => position);
    let count = 0;
    let headsEnd = 0;
    let literalsEnd = literalsStart(head);
    const add = (source: number, length: number): void => {
      // An entry header and the part header after it are adjacent in `heads`, so one copy step can cover both.
      if (source >= 0 || count === 0 || (sources[count - 1] as number) >= 0) {
        sources[count++] = source;
        starts[count] = starts[count - 1] as number;
      }
      starts[count] = (starts[count] as number) + length;
    };
    while (reader.at < reader.end) {
      const kind = reader.read();
      const length = reader.read();
      if (kind === PIECE.literal) {
        add(literalsEnd, length);
        literalsEnd += length;
      } else if (kind === PIECE.header) {
        header.index += reader.read();
        header.term += reader.read();
        header.baseOffset += reader.read();
        header.appendedAt += reader.read();
        restoreHeader(heads, headsEnd, header, length, getU32(pieces, reader.at));
        reader.at += HEADER_CHECKSUM_BYTES;
        add(~headsEnd, ENTRY_HEADER_BYTES);
        headsEnd += ENTRY_HEADER_BYTES;
      } else {
        const number = kind - PIECE.firstRun;
        const run: Run | undefined = runs[number];
        if (run === undefined) return undefined;
        add(~headsEnd, PART_HEAD_BYTES);
        headsEnd = writePartHead(heads, headsEnd, run, length);
        add(runEnds[number] as number, length);
        runEnds[number] = (runEnds[number] as number) + length;
      }
    }
    if (starts[count] !== head.sizeBytes) return undefined;
    const exact = Buffer.from(heads.subarray(0, headsEnd));
    return new Skeleton(starts.slice(0, count + 1), sources.slice(0, count), exact);
  }

  get memoryBytes(): number {
    return this.#starts.byteLength + this.#sources.byteLength + this.#heads.length;
  }

  /**
   * Returns the byte ranges of the chunk that must be loaded to restore the frame bytes from `from` to `to`. The ranges
   * are sorted, and coalesced if they are at most `gapBytes` apart.
   */
  slicesFor(from: number, to: number, gapBytes: number): Slice[] {
    const needed: Slice[] = [];
    this.#visit(from, to, (source, length) => {
      if (source >= 0) needed.push({ from: source, to: source + length });
    });
    const slices: Slice[] = [];
    for (const slice of needed.sort((a, b) => a.from - b.from)) {
      const last = slices.at(-1);
      if (last !== undefined && slice.from - last.to <= gapBytes) last.to = slice.to;
      else slices.push(slice);
    }
    return slices;
  }

  /**
   * Fills `into` with the original frames, starting at byte position `from`. `loaded` must contain the ranges that
   * `slicesFor` returned, or the whole chunk.
   */
  restore(into: Uint8Array, from: number, loaded: readonly LoadedSlice[]): void {
    const only = loaded.length === 1 ? loaded[0] : undefined;
    const sliceWith = (source: number): LoadedSlice =>
      loaded[
        firstIndexWhere(loaded.length, (at) => (loaded[at] as LoadedSlice).from > source) - 1
      ] as LoadedSlice;
    let end = 0;
    this.#visit(from, from + into.length, (source, length) => {
      if (source < 0) {
        this.#heads.copy(into, end, ~source, ~source + length);
      } else {
        const slice = only ?? sliceWith(source);
        slice.bytes.copy(into, end, source - slice.from, source - slice.from + length);
      }
      end += length;
    });
  }

  /**
   * Yields the positions after `position` at which an entry header or a literal begins. Most of them are the start of a
   * frame, and none lies inside a batch, whose bytes a client has chosen.
   */
  *pieceStartsAfter(head: ChunkHead, position: number): Generator<number, void> {
    const starts = this.#starts;
    const first = firstIndexWhere(starts.length, (step) => (starts[step] as number) > position);
    for (let at = first; at < this.#sources.length; at++) {
      const source = this.#sources[at] as number;
      const start = starts[at] as number;
      const isPartHead = source < 0 && starts[at + 1] === start + PART_HEAD_BYTES;
      if (source < runsStart(head) && !isPartHead) yield start;
    }
  }

  /** Visits the restore steps for a byte range of the frames, clipped to that range. */
  #visit(from: number, to: number, visit: (source: number, length: number) => void): void {
    const starts = this.#starts;
    let at = firstIndexWhere(starts.length, (step) => (starts[step] as number) > from) - 1;
    for (let position = from; position < to; at++) {
      const skipped = position - (starts[at] as number);
      const source = this.#sources[at] as number;
      const end = Math.min(to, starts[at + 1] as number);
      visit(source < 0 ? source - skipped : source + skipped, end - position);
      position = end;
    }
  }
}

/** The frames of a whole chunk. Undefined if its head or its skeleton is damaged. */
export function restoreChunk(chunk: Buffer): Buffer | undefined {
  const head = readChunkHead(chunk, 0);
  const skeleton = head?.sizeBytes === chunk.length ? Skeleton.decode(head, chunk) : undefined;
  if (skeleton === undefined) return undefined;
  const frames = Buffer.allocUnsafeSlow(chunk.length);
  skeleton.restore(frames, 0, [{ from: 0, bytes: chunk }]);
  return frames;
}
