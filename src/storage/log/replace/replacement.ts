import { sameThread } from "#base";
import type { Entry, Job, JobRunner } from "#base";
import type { Disk, DiskFile } from "../disk/disk.ts";
import { FENCE_BYTES, writeFence } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { Coverage } from "./coverage.ts";
import type { CoverageRows } from "./coverage.ts";
import { Chunks, entriesIn, scanChunk } from "../segment/chunks.ts";
import type { ChunkToScan, ScannedChunk } from "../segment/chunks.ts";
import { Indexes } from "../segment/indexes.ts";
import type { AddedRows, IndexesEnd } from "../segment/indexes.ts";
import { fenceAt } from "../segment/scan.ts";
import type { Cursor, ScanResult } from "../segment/scan.ts";
import { unlinkIfThere } from "../segment/segment-files.ts";
import type { NewFile, Segment } from "../segment/segment.ts";

export interface CheckedFile extends NewFile {
  readonly result: ScanResult;
  /** The records that were read back. */
  readonly coverage: Coverage;
}

/** Divides a long task into steps, and limits their rate. */
export interface Pace {
  /** The bytes to read in the next step. */
  readonly stepBytes: () => number;
  /** Called after each step. Rejects to end the task. */
  readonly pause: (readBytes: number, writtenBytes: number) => Promise<void>;
  /** Aborted when the task must end, for a step that waits for the archive. */
  readonly signal?: AbortSignal;
  readonly jobs: JobRunner;
}

const UNPAUSED: Pace = {
  stepBytes: () => limits.replacementStepBytes,
  pause: () => Promise.resolve(),
  jobs: sameThread,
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
    const bytes = fenceBytes(cursor, this.#segment.head.salt);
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
    const coverage = new Coverage();
    const file = await this.#disk.open(this.path, "read");
    try {
      const chunks = new Chunks(pace.jobs);
      let result: ScanResult | undefined;
      while (result?.isDone !== true) {
        const position = result?.endPosition ?? 0;
        const at = { sizeBytes, salt: head.salt, position, cursor: result?.cursor ?? start };
        await chunks.load(file, at, pace.stepBytes());
        const before = indexes.endAt(position);
        const read = await chunks.run(indexChunk, (bytes) => ({ bytes, start: at, before }));
        result = read.result;
        if (result === undefined) return undefined;
        await indexes.addRows(read.rows);
        await coverage.addRows(read.coverage);
        if (onEntry !== undefined) for (const entry of entriesIn(read.bytes)) onEntry(entry);
        await pace.pause(result.endPosition - position, 0);
      }
      const { cursor } = result;
      const isWhole =
        cursor.index === end.index && cursor.offset === end.offset && cursor.term === end.term;
      return isWhole ? { sizeBytes, indexes, result, coverage } : undefined;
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

/** A fence that confirms everything before the cursor as durable. */
export function fenceBytes(cursor: Cursor, salt: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(FENCE_BYTES);
  writeFence(bytes, 0, fenceAt(cursor, 0), salt);
  return bytes;
}

export interface IndexedChunk extends ScannedChunk {
  readonly rows: AddedRows;
  readonly coverage: CoverageRows;
}

/** Gets only the bytes of the new file, and nothing from the jobs that wrote them. A merge's proof relies on that. */
export const indexChunk: Job<ChunkToScan & { readonly before: IndexesEnd }, IndexedChunk> = {
  name: "log.index-chunk",
  async run(chunk) {
    const indexes = Indexes.after(chunk.before);
    const coverage = new Coverage();
    const { bytes, result } = await scanChunk(chunk, (entry, position) => {
      indexes.note(entry, position);
      coverage.add(entry);
    });
    const rows = indexes.rowsFrom(chunk.start.position);
    return { bytes, result, rows, coverage: coverage.rows() };
  },
};
