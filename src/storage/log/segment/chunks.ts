/**
 * Background tasks read a segment in *chunks* of consecutive bytes. The main thread loads each chunk and passes it to a
 * *job*: a function that runs on a worker thread if one is available. Jobs process only intact frames. If a chunk fails
 * verification, the caller falls back to `scanSegment`, so that damage is classified in only one place.
 */
import { ENTRY_TYPE, sameThread } from "#base";
import type { Entry, Job, JobRunner } from "#base";
import type { DiskFile } from "../disk/disk.ts";
import { FileWindow } from "../disk/file-window.ts";
import { unpackRun } from "../format/emptied-entries.ts";
import { BAD_FRAME, claimedFrameBytes, frameType, isFence } from "../format/entry.ts";
import { readEntry, readFrame } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { scanSegment } from "./scan.ts";
import type { ScanOptions, ScanResult } from "./scan.ts";

/** The file position at which a chunk begins, and what is needed to verify its frames from there. */
export type ChunkStart = Pick<ScanOptions, "sizeBytes" | "salt" | "position" | "cursor">;

/**
 * The input and output of a worker-thread task (`Job`). The buffer is transferred to the worker without copying, so the
 * caller must continue with the `bytes` that the task returns.
 */
export interface Chunk {
  readonly bytes: Uint8Array;
}

/**
 * Loads the chunks of one task one at a time, into the same buffer. Allocating a buffer per chunk would cause page
 * faults and full garbage collections.
 */
export class Chunks {
  readonly #jobs: JobRunner;
  #runner: JobRunner = sameThread;
  #memory = new ArrayBuffer(0);
  #bytes: Uint8Array = new Uint8Array(0);

  constructor(jobs: JobRunner) {
    this.#jobs = jobs;
  }

  /** Loads about `stepBytes`, and at least one whole frame. */
  async load(
    file: DiskFile,
    { sizeBytes, position }: ChunkStart,
    stepBytes: number,
  ): Promise<void> {
    const window = new FileWindow(file, sizeBytes, stepBytes, (bytes) => {
      if (this.#memory.byteLength < bytes) {
        this.#memory = Buffer.allocUnsafeSlow(Math.ceil(1.25 * bytes)).buffer;
      }
      return Buffer.from(this.#memory, 0, bytes);
    });
    if (await window.load(position, 4)) {
      const claimed = claimedFrameBytes(window.bytes, 0);
      if (claimed !== BAD_FRAME) await window.load(position, claimed);
    }
    this.#bytes = window.bytes;
    this.#runner = this.#bytes.length < limits.threadChunkBytesMin ? sameThread : this.#jobs;
  }

  /** Runs a job on the loaded chunk. This invalidates earlier views of the chunk. */
  async run<Input extends Chunk, Output extends Chunk>(
    job: Job<Input, Output>,
    inputOf: (bytes: Uint8Array) => Input,
    runner: JobRunner = this.#runner,
  ): Promise<Output> {
    const output = await runner.run(job, inputOf(this.#bytes), { transfer: [this.#memory] });
    this.#bytes = output.bytes;
    // Transferring a buffer to a worker thread detaches it, which sets its length to 0. In that case, reuse the buffer
    // that the worker sent back.
    if (this.#memory.byteLength === 0) this.#memory = output.bytes.buffer as ArrayBuffer;
    return output;
  }
}

export interface ChunkToScan extends Chunk {
  readonly start: ChunkStart;
}

export interface ScannedChunk extends Chunk {
  /**
   * The scan result, or undefined if the chunk's frames are damaged or do not follow on from the previous entry. If it
   * is set, `bytes` is trimmed to the verified frames, and so can be shorter than the loaded chunk.
   */
  readonly result: ScanResult | undefined;
}

/**
 * Verifies the complete frames in a chunk. It does no I/O, so it can run on a worker thread. If the returned `result`
 * is undefined, verification failed, and the caller must discard the entries that `onEntry` received.
 */
export async function scanChunk(
  { bytes, start }: ChunkToScan,
  onEntry: NonNullable<ScanOptions["onEntry"]> = () => false,
): Promise<ScannedChunk> {
  const { sizeBytes, salt, position, cursor } = start;
  const frames = Buffer.from(bytes.buffer, bytes.byteOffset, wholeFramesBytes(bytes));
  const result = await scanSegment({
    // `read` only reports success. `allocate` gives the scan `frames` as its read buffer, which already has all the
    // data.
    file: { read: (into) => Promise.resolve(into.length) },
    allocate: () => frames,
    chunkBytes: frames.length,
    sizeBytes: position + frames.length,
    // Entries whose records were removed can be packed into one small frame. They count against `bytesMax` with their
    // unpacked size, so the scan may stop before the end of the chunk.
    bytesMax: Math.max(frames.length, limits.replacementStepBytes),
    salt,
    position,
    cursor,
    onEntry,
  });
  const { endPosition, damage } = result;
  const isDone = endPosition === sizeBytes;
  const isTorn = result.isDone && result.tornBytes > 0;
  if (damage.length > 0 || isTorn || (endPosition === position && !isDone)) {
    return { bytes, result: undefined };
  }
  return {
    bytes: bytes.subarray(0, endPosition - position),
    result: { ...result, isDone, tornBytes: 0 },
  };
}

/** The total size of the complete frames at the start of `bytes`, judged only by their length fields. */
export function wholeFramesBytes(bytes: Uint8Array): number {
  let at = 0;
  while (at + 4 <= bytes.length) {
    const total = claimedFrameBytes(bytes, at);
    if (total === BAD_FRAME || at + total > bytes.length) break;
    at += total;
  }
  return at;
}

/** Decodes frames that `scanChunk` has verified. The entries' payloads are not copied, and can point into `frames`. */
export function* entriesIn(frames: Uint8Array): Generator<Entry> {
  for (let at = 0, total; at < frames.length; at += total) {
    total = claimedFrameBytes(frames, at);
    if (frameType(frames, at) === ENTRY_TYPE.emptied) {
      yield* unpackRun(readFrame(frames, at, total));
    } else if (!isFence(frames, at, total)) {
      yield readEntry(frames, at, total);
    }
  }
}

export const verifyChunk: Job<ChunkToScan, ScannedChunk> = {
  name: "log.verify-chunk",
  run: (chunk) => scanChunk(chunk),
};
