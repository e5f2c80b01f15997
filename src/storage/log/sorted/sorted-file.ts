/**
 * The file of a sorted segment consists of *ranges*, and ends with a plain fence. Each range begins with a *range
 * fence*, which stores the range's length, and contains either one sorted chunk or plain frames. So the file describes
 * itself: its first fence shows whether it is sorted, and one read for each range finds all chunks.
 */
import { equalBytes, firstIndexWhere } from "#base";
import { callsOf, type DiskFile } from "../disk/disk.ts";
import { FileWindow, readAround } from "../disk/file-window.ts";
import { FENCE_BYTES, FENCE_SALT_AT, isIntactFence, rangeBytesOf } from "../format/entry.ts";
import { readFence, writeFence } from "../format/entry.ts";
import { comparePartitions, type PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { ChunkCache } from "./chunk-cache.ts";
import { CHUNK_HEAD_BYTES, decodeDirectory, isIntactRun, piecesStart } from "./chunk-format.ts";
import { readChunkHead, type Run, runsStart, type SortedChunk } from "./chunk-format.ts";
import { loadSlice, RestoredFrames, type StoredBytes } from "./restored-frames.ts";

type Readable = Pick<DiskFile, "read">;

/** The approximate memory use of one cached `Run` object, in bytes. */
const RUN_MEMORY_BYTES = 120;

export interface Layout {
  /** Undefined if the file has only plain frames. */
  readonly sorted: SortedFile | undefined;
  /** False if damage or a read error may have prevented a sorted chunk from being detected. */
  readonly isCertain: boolean;
}

export class SortedFile {
  readonly frames: RestoredFrames;
  /**
   * Whether the file has damage in the sorted layout's own metadata, or damage that cannot be repaired in place. If the
   * entries are intact, sorting them again repairs the file.
   */
  isFlawed: boolean;
  /** Each range fence re-encoded as an ordinary fence, without the range length. Keyed by file position. */
  readonly #fences: ReadonlyMap<number, Uint8Array>;
  readonly #directories = new Map<SortedChunk, readonly Run[]>();
  readonly #loading = new Map<SortedChunk, Promise<readonly Run[] | undefined>>();
  #runCount = 0;

  private constructor(
    frames: RestoredFrames,
    fences: ReadonlyMap<number, Uint8Array>,
    isFlawed: boolean,
  ) {
    this.frames = frames;
    this.#fences = fences;
    this.isFlawed = isFlawed;
  }

  /** Reads the layout of a file. After a damaged range fence, it finds the next fence by searching for the salt. */
  static async open(
    file: Readable,
    { sizeBytes, salt }: { readonly sizeBytes: number; readonly salt: Uint8Array },
    cache: ChunkCache,
  ): Promise<Layout> {
    const window = new FileWindow(file, sizeBytes, FENCE_BYTES + CHUNK_HEAD_BYTES);
    const fences = new Map<number, Uint8Array>();
    const chunks: SortedChunk[] = [];
    let isFlawed = false;
    for (let position = 0; await window.load(position, FENCE_BYTES);) {
      const { bytes } = window;
      const at = window.at(position);
      const isFence = hasFence(bytes, at, salt);
      const rangeBytes = isFence ? rangeBytesOf(bytes, at) : undefined;
      if (isFence && rangeBytes === undefined) break;
      if (isFence) fences.set(position, plainFence(bytes, at, salt));
      const head = readChunkHead(bytes, at + FENCE_BYTES);
      if (head !== undefined) chunks.push({ ...head, position: position + FENCE_BYTES });
      isFlawed ||= !isFence;
      const bodyBytes = rangeBytes ?? head?.sizeBytes;
      position =
        bodyBytes === undefined
          ? await nextRangeFence(new FileWindow(file, sizeBytes), position + 1, salt)
          : position + FENCE_BYTES + bodyBytes;
    }
    const isCertain = !isFlawed && window.lastHole === undefined;
    if (fences.size + chunks.length === 0) return { sorted: undefined, isCertain };
    const sorted = new SortedFile(new RestoredFrames(chunks, cache), fences, isFlawed);
    return { sorted, isCertain };
  }

  /** The memory that `dropDirectories` releases. */
  get memoryBytes(): number {
    return this.#runCount * RUN_MEMORY_BYTES;
  }

  dropDirectories(): void {
    this.#directories.clear();
    this.#runCount = 0;
  }

  /** A read-only view of the file in its unsorted layout. It can be used only on this thread. */
  restored(file: DiskFile): DiskFile {
    const stored = storedBytesOf(file);
    const read = async (into: Uint8Array, position: number): Promise<number> => {
      const count = await this.frames.read(stored, into, position);
      // Replace each range fence with a plain fence. A range fence stores a length that is specific to this file's
      // layout, and would be wrong if a repair copied the fence into another file.
      for (const [at, fence] of this.#fences) {
        if (at + FENCE_BYTES <= position || at >= position + count) continue;
        const part = fence.subarray(Math.max(0, position - at), position + count - at);
        into.set(part, Math.max(0, at - position));
      }
      return count;
    };
    return { ...callsOf(file), descriptor: undefined, read };
  }

  /** The runs of a partition in a chunk. Undefined unless the chunk's directory is in memory. */
  cachedRunsOf(chunk: SortedChunk, id: PartitionId): Run[] | undefined {
    const runs = this.#directories.get(chunk);
    return runs && runsOfPartition(runs, id);
  }

  /**
   * Returns a partition's runs (groups of consecutive batches) in a chunk. Loads and caches the chunk's directory of
   * runs if necessary. Returns undefined if that directory is damaged.
   */
  async loadRunsOf(
    file: Readable,
    chunk: SortedChunk,
    id: PartitionId,
  ): Promise<Run[] | undefined> {
    const cached = this.cachedRunsOf(chunk, id);
    if (cached !== undefined) return cached;
    const loading =
      this.#loading.get(chunk) ??
      this.#loadDirectory(file, chunk).finally(() => this.#loading.delete(chunk));
    this.#loading.set(chunk, loading);
    const runs = await loading;
    return runs && runsOfPartition(runs, id);
  }

  /**
   * Rereads a chunk from disk, and returns whether its layout metadata is intact. The entry checksums do not cover that
   * metadata, so verifying the entries is not enough.
   */
  async check(file: Readable, chunk: SortedChunk): Promise<boolean> {
    const stored = storedBytesOf(file);
    const start = { position: chunk.position - FENCE_BYTES };
    const prefix = await loadSlice(stored, start, {
      from: 0,
      to: FENCE_BYTES + piecesStart(chunk),
    });
    const hasHead = isIntactFence(prefix, 0) && readChunkHead(prefix, FENCE_BYTES) !== undefined;
    const runs = decodeDirectory(chunk, prefix.subarray(FENCE_BYTES + CHUNK_HEAD_BYTES));
    if (!hasHead || runs === undefined) return false;
    let step = { from: runsStart(chunk), bytes: Buffer.alloc(0) as Buffer };
    for (const run of runs) {
      const { position: from, sizeBytes } = run;
      if (from + sizeBytes > step.from + step.bytes.length) {
        const to = Math.min(chunk.sizeBytes, from + Math.max(sizeBytes, limits.copyStepBytes));
        step = { from, bytes: await loadSlice(stored, chunk, { from, to }) };
      }
      const at = from - step.from;
      if (!isIntactRun(run, step.bytes.subarray(at, at + sizeBytes))) return false;
    }
    return true;
  }

  async #loadDirectory(file: Readable, chunk: SortedChunk): Promise<Run[] | undefined> {
    const range = { from: CHUNK_HEAD_BYTES, to: piecesStart(chunk) };
    const runs = decodeDirectory(chunk, await loadSlice(storedBytesOf(file), chunk, range));
    this.isFlawed ||= runs === undefined;
    if (runs === undefined) return undefined;
    this.#directories.set(chunk, runs);
    this.#runCount += runs.length;
    return runs;
  }
}

/** Returns the runs of partition `id`. `runs` is a chunk's directory, which is sorted by partition. */
export function runsOfPartition(runs: readonly Run[], id: PartitionId): Run[] {
  const orderAt = (at: number): number => comparePartitions(runs[at] as Run, id);
  const first = firstIndexWhere(runs.length, (at) => orderAt(at) >= 0);
  return runs.slice(
    first,
    firstIndexWhere(runs.length, (at) => orderAt(at) > 0),
  );
}

/**
 * Wraps a file so that unreadable disk pages read as zeros. A bad sector then damages only the runs of batches that
 * overlap it, instead of failing the whole read.
 */
export function storedBytesOf(file: Readable): StoredBytes {
  const read: StoredBytes["read"] = (into, position) =>
    file
      .read(into, position)
      .catch(async (error: unknown) => (await readAround(error, file, into, position)).length);
  return { read, gapBytes: limits.diskPageBytes, slicesMax: limits.sortedSlicesMax };
}

function hasFence(bytes: Uint8Array, at: number, salt: Uint8Array): boolean {
  const stored = bytes.subarray(at + FENCE_SALT_AT, at + FENCE_BYTES);
  return equalBytes(stored, salt) && isIntactFence(bytes, at);
}

function plainFence(bytes: Uint8Array, at: number, salt: Uint8Array): Uint8Array {
  const fence = new Uint8Array(FENCE_BYTES);
  writeFence(fence, 0, readFence(bytes, at), salt);
  return fence;
}

/** The position of the first range fence at or after `from`; `Infinity` if there is none. */
async function nextRangeFence(window: FileWindow, from: number, salt: Uint8Array): Promise<number> {
  for (let position = from; await window.load(position, FENCE_BYTES);) {
    const { bytes } = window;
    const at = bytes.indexOf(salt, window.at(position) + FENCE_SALT_AT) - FENCE_SALT_AT;
    if (at < 0) {
      position = window.end - FENCE_BYTES + 1;
      continue;
    }
    position += at - window.at(position);
    if (isIntactFence(bytes, at) && rangeBytesOf(bytes, at) !== undefined) return position;
    position += 1;
  }
  return Infinity;
}
