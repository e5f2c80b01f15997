/** Reads committed entries directly from segment files. This needs no `Log`, so it can run in a worker thread. */
import { ProglogError, throwIfAborted } from "#base";
import type { Entry } from "#base";
import { BACKGROUND_FLOW } from "#threads";
import { isDiskError } from "../disk/disk-errors.ts";
import type { Disk } from "../disk/disk.ts";
import { reusedMemory } from "../disk/file-window.ts";
import { realDisk } from "../disk/real-disk.ts";
import { isSkip } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { scanSegment } from "../segment/scan.ts";
import type { Cursor, ScanOptions } from "../segment/scan.ts";
import { ChunkCache } from "../sorted/chunk-cache.ts";
import { SortedFile } from "../sorted/sorted-file.ts";

/**
 * Describes where the entries from `fromIndex` to `toIndex` are stored, in a form that can be sent to a worker thread.
 */
export interface EntriesInFiles {
  readonly fromIndex: number;
  readonly toIndex: number;
  readonly files: readonly FilePart[];
  /** Default: `realDisk`. No other disk can be passed to a worker thread. */
  readonly disk?: Disk | undefined;
}

/** The part of a segment's file that starts at a given frame. */
export interface FilePart {
  readonly path: string;
  readonly salt: Uint8Array;
  /** The log position before the segment's first entry, and the index after its last. A rewrite changes neither. */
  readonly start: Cursor;
  readonly endIndex: number;
  /** Valid only until the file is replaced. */
  readonly place: Place;
}

/** The frame at which a read begins, the log position before that frame, and the size of the file. */
interface Place {
  readonly position: number;
  readonly cursor: Cursor;
  readonly sizeBytes: number;
}

type Memory = Pick<ScanOptions, "allocate" | "chunkBytes">;

export interface ReadInFilesOptions {
  readonly stepBytes: number;
  /** If true, the reader reuses one buffer, so each yielded payload is valid only until the next iteration. */
  readonly reusesMemory: boolean;
  readonly signal: AbortSignal | undefined;
}

/**
 * Yields the entries in steps of about `stepBytes`, verifying their checksums. The log may delete or replace the files
 * concurrently. If a new file has the remaining entries, as after a sort, the read continues there, so that an upload
 * need not begin again. Throws `UNAVAILABLE` if the files do not contain the entries, for any reason.
 */
export async function* readInFiles(
  { fromIndex, toIndex, files, disk = realDisk }: EntriesInFiles,
  { stepBytes, reusesMemory, signal }: ReadInFilesOptions,
): AsyncGenerator<readonly Entry[], void, undefined> {
  const memory = { chunkBytes: stepBytes, ...(reusesMemory ? { allocate: reusedMemory() } : {}) };
  let next = fromIndex;
  try {
    for (const part of files) {
      for await (const found of stepsAcrossRewrites(disk, part, toIndex, memory)) {
        throwIfAborted(signal);
        const entries = found.filter(({ index }) => index >= next);
        if (entries[0] === undefined) continue;
        // A skip entry means that a merge has replaced the file with a sparse one. The file's name and salt do not
        // reveal this, because the merge keeps both.
        if (entries[0].index !== next || found.some(isSkip)) throw notInFiles(next);
        next += entries.length;
        yield entries;
        if (next > toIndex) return;
      }
    }
  } catch (error) {
    if (!isDiskError(error)) throw error;
  }
  throw notInFiles(next);
}

/**
 * Yields the entries of one segment in steps. The log truncates a replaced file to free its space, so a read of it ends
 * early. The read then begins again at the start of the new file, which repeats entries. If that does not get further,
 * the file is damaged.
 */
async function* stepsAcrossRewrites(
  disk: Disk,
  part: FilePart,
  toIndex: number,
  memory: Memory,
): AsyncGenerator<readonly Entry[], void, undefined> {
  let next = part.start.index;
  for (let retries = 0; retries <= limits.editRetriesMax && next < part.endIndex; retries++) {
    const before = next;
    const place = retries === 0 ? part.place : undefined;
    for await (const entries of stepsOf(disk, part, place, toIndex, memory)) {
      next = Math.max(next, (entries.at(-1)?.index ?? 0) + 1);
      yield entries;
    }
    if (retries > 0 && next === before) return;
  }
}

/** Yields the entries of one file in steps, from `place` or from its start, and stops at the first damaged frame. */
async function* stepsOf(
  disk: Disk,
  { path, salt, start }: FilePart,
  place: Place | undefined,
  toIndex: number,
  memory: Memory,
): AsyncGenerator<readonly Entry[], void, undefined> {
  const stored = await disk.open(path, "read", BACKGROUND_FLOW);
  const cache = new ChunkCache();
  try {
    const { sizeBytes, position, cursor } = place ?? {
      sizeBytes: await stored.size(),
      position: 0,
      cursor: start,
    };
    const { sorted } = await SortedFile.open(stored, { sizeBytes, salt }, cache);
    const file = sorted?.restored(stored) ?? stored;
    const scan = { ...memory, file, salt, sizeBytes, enough: () => true };
    for (let at = { position, cursor }; at.position < sizeBytes;) {
      const entries: Entry[] = [];
      const onEntry = (entry: Entry): boolean => {
        entries.push(entry);
        return entry.index >= toIndex;
      };
      const result = await scanSegment({ ...scan, ...at, onEntry });
      if (result.damage.length > 0 || result.endPosition === at.position) return;
      at = { position: result.endPosition, cursor: result.cursor };
      yield entries;
    }
  } finally {
    cache.clear();
    await stored.close();
  }
}

function notInFiles(index: number): ProglogError {
  return new ProglogError("UNAVAILABLE", `entry ${index} could not be read from its segment file`);
}
