import type { Entry } from "#base";
import type { Disk, DiskFile } from "../disk/disk.ts";
import { reusedMemory } from "../disk/file-window.ts";
import { FENCE_BYTES, writeFence } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { Indexes } from "./indexes.ts";
import { fenceAt, scanSegment } from "./scan.ts";
import type { Cursor, ScanResult } from "./scan.ts";
import { unlinkIfThere } from "./segment-files.ts";
import type { NewFile, Segment } from "./segment.ts";

export interface CheckedFile extends NewFile {
  readonly result: ScanResult;
}

/** Divides a long task into steps, and limits their rate. */
export interface Pace {
  /** The bytes to read in the next step. */
  readonly stepBytes: () => number;
  /** Called after each step. Rejects to end the task. */
  readonly pause: (readBytes: number, writtenBytes: number) => Promise<void>;
  /** Aborted when the task must end, for a step that waits for the archive. */
  readonly signal?: AbortSignal;
}

const UNPAUSED: Pace = {
  stepBytes: () => limits.replacementStepBytes,
  pause: () => Promise.resolve(),
};

/**
 * A second file for a segment. It replaces the first one only after it was written, fsynced and
 * verified, so the segment is whole after a crash at any point. If a write or an fsync fails before
 * that, the file is of no use, and the log is unchanged.
 */
export class Replacement {
  readonly #disk: Disk;
  readonly #segment: Segment;
  readonly path: string;
  readonly #file: DiskFile;
  #isOpen = true;
  #writtenBytes = 0;
  #unsyncedBytes = 0;

  private constructor(disk: Disk, segment: Segment, path: string, file: DiskFile) {
    this.#disk = disk;
    this.#segment = segment;
    this.path = path;
    this.#file = file;
  }

  /** `purpose` is a part of the name, so that a repair and a rewrite use different files. */
  static async open(disk: Disk, segment: Segment, purpose: string): Promise<Replacement> {
    const path = `${segment.path("log")}.${purpose}.tmp`;
    return new Replacement(disk, segment, path, await disk.open(path, "replace"));
  }

  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Appends bytes. Fsyncs them in small parts, so that the log's own fsyncs never wait for long. */
  async write(bytes: Uint8Array): Promise<void> {
    await this.#file.write(bytes, this.#writtenBytes);
    this.#writtenBytes += bytes.length;
    this.#unsyncedBytes += bytes.length;
    if (this.#unsyncedBytes < limits.replacementSyncBytes) return;
    this.#unsyncedBytes = 0;
    await this.#file.sync();
  }

  /** Appends fences that confirm everything before the cursor as durable. */
  async writeFences(cursor: Cursor, count: number = 1): Promise<void> {
    const bytes = new Uint8Array(FENCE_BYTES);
    writeFence(bytes, 0, fenceAt(cursor, 0), this.#segment.head.salt);
    for (let i = 0; i < count; i++) await this.write(bytes);
  }

  /**
   * Makes the file durable, and reads it as at a start. Undefined if it is damaged or does not end
   * at `end`. `onEntry` gets what was read.
   */
  async check(
    end: Cursor,
    pace: Pace = UNPAUSED,
    onEntry?: (entry: Entry) => void,
  ): Promise<CheckedFile | undefined> {
    await this.#file.sync();
    const { head, start } = this.#segment;
    const sizeBytes = this.#writtenBytes;
    const indexes = new Indexes(head.previousTerm);
    const file = await this.#disk.open(this.path, "read");
    try {
      const allocate = reusedMemory();
      let result: ScanResult | undefined;
      while (result?.isDone !== true) {
        const position = result?.endPosition ?? 0;
        const stepBytes = pace.stepBytes();
        result = await scanSegment({
          file,
          sizeBytes,
          salt: head.salt,
          position,
          cursor: result?.cursor ?? start,
          bytesMax: stepBytes,
          chunkBytes: stepBytes,
          allocate,
          onEntry: (entry, at) => {
            indexes.note(entry, at);
            onEntry?.(entry);
          },
        });
        if (result.damage.length > 0) return undefined;
        await pace.pause(result.endPosition - position, 0);
      }
      const { cursor } = result;
      const isWhole =
        result.tornBytes === 0 &&
        cursor.index === end.index &&
        cursor.offset === end.offset &&
        cursor.term === end.term;
      return isWhole ? { sizeBytes, indexes, result } : undefined;
    } finally {
      await file.close();
    }
  }

  /** Renames the file to that of the segment. See `Segment.replaceFile`. */
  async install(): Promise<void> {
    await this.#close();
    await this.#segment.removeIndexes();
    await this.#disk.rename(this.path, this.#segment.path("log"));
  }

  /** Gives the file another name, which the caller makes durable. */
  async renameTo(path: string): Promise<void> {
    await this.#close();
    await this.#disk.rename(this.path, path);
  }

  /** Deletes the file, unless it has replaced the segment's. */
  async drop(): Promise<void> {
    await this.#close();
    await unlinkIfThere(this.#disk, this.path);
  }

  async #close(): Promise<void> {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    await this.#file.close();
  }
}
