import { isDiskFull } from "./disk/disk-errors.ts";
import type { DiskFile, DurableWriter } from "./disk/disk.ts";
import * as limits from "./limits.ts";

let zeros: Uint8Array | undefined;

export interface ZerosAheadDeps {
  readonly segmentBytesMax: number;
  readonly space: { readonly freeBytes: number; readonly reserveBytes: number };
}

/**
 * Zeros behind the last frame of the active segment, while small groups follow each other. A group
 * that overwrites them changes neither the length of the file nor its blocks, so one durable write
 * without a commit of the file system's journal replaces a write and an fsync.
 *
 * Recovery does not know these zeros. Only fences and the synced mark say what was durable, never the
 * length of a file, so zeros in the place of durable entries are damage as without this class, and
 * other zeros are a torn write.
 *
 * Invariants: zeros are written only behind the frames, and are not part of a segment's size; the
 * appender cuts them before it rests, ends a segment or truncates the log.
 */
export class ZerosAhead {
  readonly #deps: ZerosAheadDeps;
  /** The small groups in a row, and their size. */
  #groups = 0;
  #groupBytes = 0;
  /** The length of the file with its zeros; 0 if it has none. */
  #end = 0;
  #writer: DurableWriter | undefined;

  constructor(deps: ZerosAheadDeps) {
    this.#deps = deps;
  }

  /** Counts a group. Returns the writer for it if it fits into the zeros. */
  writerFor(position: number, bytes: number): DurableWriter | undefined {
    if (bytes > limits.zerosGroupBytesMax) this.rest();
    else {
      this.#groups += 1;
      this.#groupBytes += bytes;
    }
    return position + bytes <= this.#end && this.#hasRoom ? this.#writer : undefined;
  }

  /** Writes zeros behind a group that did not fit, if more groups are likely. The caller fsyncs. */
  async extend(file: DiskFile, position: number): Promise<void> {
    if (this.#groups < limits.zerosAfterGroups || !this.#hasRoom) return;
    // In proportion to the groups so far, so that a short burst wastes little.
    const wanted = Math.max(2 * this.#groupBytes, limits.zerosBytesMin);
    const bytes = Math.min(wanted, limits.zerosBytesMax, this.#deps.segmentBytesMax - position);
    if (bytes <= 0) return;
    this.#writer ??= await file.openDurable?.().catch(() => undefined);
    if (this.#writer === undefined) {
      // Do not ask again for each group.
      this.#groups = Number.NEGATIVE_INFINITY;
      return;
    }
    zeros ??= new Uint8Array(limits.zerosBytesMax);
    this.#end = Math.max(this.#end, position + bytes);
    try {
      await file.write(zeros.subarray(0, bytes), position);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      // The group itself has fitted.
      this.rest();
      await this.cut(file, position);
    }
  }

  /** Removes the zeros behind `sizeBytes`. Returns true if there were any; the caller fsyncs then. */
  async cut(file: DiskFile, sizeBytes: number): Promise<boolean> {
    const hasZeros = this.#end > sizeBytes;
    await this.forget();
    if (hasZeros) await file.truncate(sizeBytes);
    return hasZeros;
  }

  /** Starts counting groups again. */
  rest(): void {
    this.#groups = 0;
    this.#groupBytes = 0;
  }

  /** Call this if the file is truncated or closed by other means. */
  async forget(): Promise<void> {
    const writer = this.#writer;
    this.#end = 0;
    this.#writer = undefined;
    // Each of its writes has reported its own result.
    await writer?.close().catch(() => undefined);
  }

  /**
   * Zeros never take from the reserve. Near it, even overwrites use the two calls that tell a full disk
   * from a failed fsync, because they need space if a clone shares the file's blocks.
   */
  get #hasRoom(): boolean {
    const { freeBytes, reserveBytes } = this.#deps.space;
    return freeBytes >= reserveBytes + limits.zerosBytesMax;
  }
}
