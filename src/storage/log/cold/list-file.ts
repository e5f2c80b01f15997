/** Reads and writes `cold.list`, which names the cold segments. `format/cold-list.ts` has its bytes. */
import { join } from "node:path";
import { LAST_COPY_ADVICE } from "#base";
import { durably, isIoError } from "../disk/disk-errors.ts";
import { decodeColdList, encodeColdList } from "../format/cold-list.ts";
import type { ColdList, ColdRow } from "../format/cold-list.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import {
  COLD_FILE,
  COLD_FILES,
  damagedFile,
  readHead,
  removeSegmentFiles,
  segmentPath,
  unlinkIfThere,
  writeWhole,
} from "../segment/segment-files.ts";
import type { FoundFiles, FoundSegment } from "../segment/segment-files.ts";

export type LogDirectory = Pick<ResolvedLogOptions, "disk" | "directory">;

/**
 * Replaces `cold.list` atomically. The directory is synced first too, because the list relies on
 * earlier changes: a new row on its index files, and the removal of a row on the rename of a `.log`
 * file. A log without cold segments has no list.
 */
export async function writeColdList(
  { disk, directory }: LogDirectory,
  list: ColdList,
): Promise<void> {
  const path = join(directory, COLD_FILE);
  await durably(disk.syncDirectory(directory));
  if (list.rows.length === 0) await unlinkIfThere(disk, path);
  else await writeWhole(disk, path, encodeColdList(list));
  await durably(disk.syncDirectory(directory));
}

async function readColdList({ disk, directory }: LogDirectory): Promise<ColdList> {
  const path = join(directory, COLD_FILE);
  const file = await disk.open(path, "read");
  try {
    const half = new Uint8Array(Math.min((await file.size()) >>> 1, limits.sideFileBytesMax));
    for (const position of [0, half.length]) {
      await file.read(half, position).catch(unlessUnreadable);
      const list = decodeColdList(half);
      if (list !== undefined) return list;
    }
  } finally {
    await file.close();
  }
  throw damagedFile(
    path,
    `is damaged: replace this server, or restore it from the archive. ${LAST_COPY_ADVICE}`,
  );
}

/** For `catch`: a file that the disk cannot read counts as damaged. */
export function unlessUnreadable(error: unknown): undefined {
  if (!isIoError(error)) throw error;
  return undefined;
}

/**
 * For a start: the rows of the list that are cold segments. The list is written before an eviction,
 * and after the other changes, so it can have three kinds of rows that are not:
 *
 * - A row whose segment has a `.log` file, after an interrupted eviction or fetch back.
 * - Rows after the last `.log` file, after an interrupted join. A log never ends with a cold segment.
 * - Rows before the first `.side` file. Retention has deleted their segments, and writes no list.
 */
export async function findCold(where: LogDirectory, files: FoundFiles): Promise<FoundSegment[]> {
  const local = new Set(files.firstIndexes);
  const [firstLocal = 0] = files.firstIndexes;
  const lastLocal = files.firstIndexes.at(-1) ?? 0;
  const found: FoundSegment[] = [];
  for (const cold of (await readColdList(where)).rows) {
    let { head } = cold;
    const { firstIndex } = head;
    if (local.has(firstIndex) || firstIndex > lastLocal) continue;
    if (found.length === 0 && firstIndex < firstLocal) {
      if (!files.names.includes(segmentPath("", firstIndex, "side"))) continue;
      // A truncation clears the first segment's link to its deleted predecessor. It does so in the
      // `.side` file only, so that file is newer than the row.
      const path = segmentPath(where.directory, firstIndex, "side");
      head = (await readHead(where.disk, path).catch(unlessUnreadable)) ?? head;
    }
    found.push({ firstIndex, head, guessed: false, fileBytes: cold.sizeBytes, cold });
  }
  return found;
}

/**
 * For the installation of a prefix marker, which replaces the whole log: deletes the cold segments.
 * The list goes last, so that a start can repeat this. Returns false and deletes nothing if a join
 * has written the list for this marker, because those segments are the history before it.
 */
export async function removeCold(where: LogDirectory, installIndex: number): Promise<boolean> {
  const list = await readColdList(where);
  if (list.installIndex === installIndex) return false;
  for (const { head } of list.rows) {
    await removeSegmentFiles(where.disk, where.directory, head.firstIndex);
    for (const extension of COLD_FILES)
      await unlinkIfThere(where.disk, segmentPath(where.directory, head.firstIndex, extension));
  }
  await writeColdList(where, { installIndex: 0, rows: [] });
  return true;
}

/** What the head of a segment says about the one before it. */
export function linkTo(row?: ColdRow): { previousFirstIndex: number; previousBytes: number } {
  return { previousFirstIndex: row?.head.firstIndex ?? 0, previousBytes: row?.sizeBytes ?? 0 };
}
