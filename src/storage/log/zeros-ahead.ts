import { isDiskFull } from "./disk/disk-errors.ts";
import type { DiskFile, DurableWriter } from "./disk/disk.ts";
import * as limits from "./limits.ts";

let zeros: Uint8Array | undefined;

export interface ZerosAheadDeps {
  readonly segmentBytesMax: number;
  readonly space: { readonly freeBytes: number; readonly reserveBytes: number };
}

/**
 * Preallocates zeros after the last frame of the active segment during a series of small group commits. Overwriting
 * these zeros changes neither the file's length nor its block allocation, so the file system need not commit its
 * journal. A single synchronous write can then replace a write followed by an fsync.
 *
 * Recovery needs no special case for the zeros. It determines what was durable from the fences and from the synced mark
 * (the durable position stored outside the log), never from the file length. It treats zeros in the durable part as
 * corruption, and any later zeros as a torn write.
 *
 * Invariants:
 * - Zeros are written only after the last frame, and do not count towards the segment's size.
 * - The appender truncates them before it writes an idle fence, seals a segment or truncates the log.
 */
export class ZerosAhead {
  readonly #deps: ZerosAheadDeps;
  /** The number of consecutive small group commits, and their total size. */
  #groups = 0;
  #groupBytes = 0;
  /** The file position at which the preallocated zeros end, or 0 if there are none. */
  #end = 0;
  #writer: DurableWriter | undefined;
  /** The zeros that the next fsync will write. */
  #unsyncedBytes = 0;
  /** What the disk can write in `zerosWriteMs`, judging by the previous preallocation of this series. */
  #affordableBytes = 0;

  constructor(deps: ZerosAheadDeps) {
    this.#deps = deps;
  }

  /**
   * Call this for each group commit, to track how many consecutive ones were small. If the write fits into the
   * preallocated zeros, returns a writer that needs no separate fsync.
   */
  writerFor(position: number, bytes: number): DurableWriter | undefined {
    if (bytes > limits.zerosGroupBytesMax) {
      this.rest();
    } else {
      this.#groups += 1;
      this.#groupBytes += bytes;
    }
    return position + bytes <= this.#end && this.#hasSpace ? this.#writer : undefined;
  }

  /**
   * Preallocates zeros at `position`, if the recent group commits were small and more are likely. Call this after a
   * group commit that did not fit into the existing zeros. The caller must fsync the file.
   */
  async extend(file: DiskFile, position: number): Promise<void> {
    if (this.#groups < limits.zerosAfterGroups || !this.#hasSpace) return;
    // Preallocate in proportion to the bytes written so far, so that a short burst wastes little. All appends wait for
    // the zeros, so a slow disk gets fewer.
    const usefulBytes = Math.min(2 * this.#groupBytes, this.#affordableBytes);
    const wanted = Math.max(usefulBytes, limits.zerosBytesMin);
    const bytes = Math.min(wanted, limits.zerosBytesMax, this.#deps.segmentBytesMax - position);
    if (bytes <= 0) return;
    this.#writer ??= await file.openDurable?.().catch(() => undefined);
    if (this.#writer === undefined) {
      // Durable writes are unavailable. Suspend preallocation, so that not every group commit retries `openDurable`.
      this.#groups = Number.NEGATIVE_INFINITY;
      return;
    }
    zeros ??= new Uint8Array(limits.zerosBytesMax);
    this.#end = Math.max(this.#end, position + bytes);
    try {
      await file.write(zeros.subarray(0, bytes), position);
      this.#unsyncedBytes = bytes;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      // The disk is too full to preallocate. The entries themselves were already written, so the append need not fail.
      this.rest();
      await this.cut(file, position);
    }
  }

  /** Call this after each fsync of the file, with its duration. */
  synced(durationMs: number): void {
    if (this.#unsyncedBytes === 0) return;
    this.#affordableBytes = Math.floor((this.#unsyncedBytes * limits.zerosWriteMs) / durationMs);
    this.#unsyncedBytes = 0;
  }

  /** Truncates the zeros after `sizeBytes`. Returns true if there were any, in which case the caller must fsync. */
  async cut(file: DiskFile, sizeBytes: number): Promise<boolean> {
    const hasZeros = this.#end > sizeBytes;
    await this.forget();
    if (hasZeros) await file.truncate(sizeBytes);
    return hasZeros;
  }

  /**
   * Resets the count of consecutive small group commits. No more zeros are preallocated until a new series builds up.
   */
  rest(): void {
    this.#groups = 0;
    this.#groupBytes = 0;
    this.#affordableBytes = 0;
  }

  /**
   * Stops using the preallocated zeros, and closes the durable writer. Call this when code outside this class truncates
   * or closes the segment file.
   */
  async forget(): Promise<void> {
    const writer = this.#writer;
    this.#end = 0;
    this.#writer = undefined;
    // An error from `close` can be ignored, because each durable write has reported its own result.
    await writer?.close().catch(() => undefined);
  }

  /**
   * Whether zeros can be preallocated without using the reserved disk space.
   *
   * If not, appends use a separate write and fsync even where zeros already exist. Overwriting zeros can still run out
   * of space if a copy-on-write clone shares the file's blocks. With a single synchronous write, that error could not
   * be distinguished from a failed fsync.
   */
  get #hasSpace(): boolean {
    const { freeBytes, reserveBytes } = this.#deps.space;
    return freeBytes >= reserveBytes + limits.zerosBytesMax;
  }
}
