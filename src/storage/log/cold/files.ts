/** The files that stand for cold segments: their list, and their indexes. */
import { join } from "node:path";
import { assert, concatBytes, LAST_COPY_ADVICE, ProglogError, TOPICS_LEVEL } from "#base";
import {
  directoryError,
  durably,
  isDiskError,
  isDiskFull,
  isIoError,
} from "../disk/disk-errors.ts";
import type { DiskFile } from "../disk/disk.ts";
import { decodeColdList, encodeColdList } from "../format/cold-list.ts";
import type { ColdList, ColdRow } from "../format/cold-list.ts";
import { encodeSide, markerAt, SIDE_HEAD_BYTES } from "../format/side-file.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Indexes } from "../segment/indexes.ts";
import { PartsFile, PartsIndex } from "../segment/parts-index.ts";
import {
  COLD_FILE,
  COLD_FILES,
  damagedFile,
  INDEX_FILES,
  readHead,
  readReplaceable,
  removeSegmentFiles,
  segmentPath,
  unlinkIfThere,
  writeWhole,
} from "../segment/segment-files.ts";
import type { FoundFiles, FoundSegment } from "../segment/segment-files.ts";
import { headOnly, type Segment } from "../segment/segment.ts";
import type { ColdPack, ColdPacks, LostPack } from "./source.ts";

type LogDirectory = Pick<ResolvedLogOptions, "disk" | "directory">;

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

function unlessUnreadable(error: unknown): undefined {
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

/**
 * Checks and fsyncs the index files of a segment. They are caches while the `.log` file can rebuild
 * them, so they may be torn or never synced. After the eviction, no read finds its entries without
 * them. Undefined if they must be rebuilt. `featureLevel` is that of the segment's last entry.
 */
export async function secureIndexes(
  { disk }: LogDirectory,
  segment: Segment,
  featureLevel: number,
): Promise<Pick<ColdRow, "indexBytes" | "termRuns"> | undefined> {
  const { head, sizeBytes } = segment;
  const index = await readReplaceable(disk, segment.path("index"));
  const time = await readReplaceable(disk, segment.path("time"));
  const indexes = Indexes.decode({ index, time }, head.previousTerm, sizeBytes);
  if (indexes === undefined) return undefined;
  let indexBytes = 0;
  for (const extension of [...INDEX_FILES, "side"] as const) {
    if (extension === "parts" && featureLevel < TOPICS_LEVEL) continue;
    const file = await disk.open(segment.path(extension), "write").catch(() => undefined);
    if (file === undefined) return undefined;
    try {
      const isWhole =
        extension !== "parts" || (await hasAllParts(file, sizeBytes).catch(unlessUnreadable));
      if (isWhole !== true) return undefined;
      if (extension !== "side") await durably(file.sync());
      indexBytes += await file.size();
    } finally {
      await file.close();
    }
  }
  return { indexBytes, termRuns: indexes.offsets.termRuns() };
}

async function hasAllParts(file: DiskFile, segmentBytes: number): Promise<boolean> {
  const parts = await PartsFile.open(file, segmentBytes);
  if ((await parts?.allRows(file)) === undefined) return false;
  return (await parts?.aborted(file))?.lastLostIndex === 0;
}

/** What the head of a segment says about the one before it. */
export function linkTo(row?: ColdRow): { previousFirstIndex: number; previousBytes: number } {
  return { previousFirstIndex: row?.head.firstIndex ?? 0, previousBytes: row?.sizeBytes ?? 0 };
}

interface Stage {
  /** The first index after the marker. */
  readonly installIndex: number;
  /**
   * That of the empty log. A pack that begins at index 1 overwrites the `.side` file of that log, which
   * must still open if the join is interrupted.
   */
  readonly salt: Uint8Array;
}

/**
 * Writes the `.side` file and the indexes of a cold segment for each pack, and then the list. A
 * start ignores and deletes them until the installation of the marker `installIndex` has begun, so
 * a join takes effect for all packs or for none.
 */
export async function stageCold(
  where: LogDirectory,
  packs: ColdPacks,
  stage: Stage,
): Promise<ColdRow[]> {
  try {
    return await writeCold(where, packs, stage);
  } catch (cause) {
    if (!isDiskFull(cause))
      throw isDiskError(cause) ? directoryError(where.directory, cause) : cause;
    const message = `the disk of ${where.directory} has no room for the indexes of the archive's packs: use a larger disk`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message, { cause });
  }
}

async function writeCold(
  where: LogDirectory,
  packs: ColdPacks,
  { installIndex, salt }: Stage,
): Promise<ColdRow[]> {
  const rows: ColdRow[] = [];
  for await (const pack of packs) {
    const isLost = "next" in pack;
    const { side, sizeBytes, index, time, parts } = isLost ? await standInFor(pack) : pack;
    const indexes = Indexes.decode({ index, time }, side.previousTerm, sizeBytes);
    assert(indexes !== undefined, "the archive has checked the indexes");
    const head = { ...side, salt, ...linkTo(rows.at(-1)) };
    // A file without its body counts as damaged, so no reader or follower gets an invented state.
    const sideBytes = pack.side === undefined ? SIDE_HEAD_BYTES : undefined;
    const files = { side: encodeSide(head).subarray(0, sideBytes), index, time, parts };
    let indexBytes = 0;
    for (const extension of [...INDEX_FILES, "side"] as const) {
      const path = segmentPath(where.directory, side.firstIndex, extension);
      await writeWhole(where.disk, path, files[extension]);
      indexBytes += files[extension].length;
    }
    const termRuns = indexes.offsets.termRuns();
    // Only the entries show whether the segment has batches of internal topics. With `keptBytes` 1,
    // it seems to have lost its `.kept` file, and `Tiering` builds that from the archive.
    const sizes = isLost ? { indexBytes: 0, keptBytes: 0 } : { indexBytes, keptBytes: 1 };
    rows.push({ head: headOnly(head), sizeBytes, ...sizes, termRuns });
  }
  await writeColdList(where, { installIndex, rows });
  return rows;
}

/**
 * Stands for lost packs: indexes without batches, which say that any entry may have aborted a
 * transaction.
 *
 * The terms of the entries are unknown too, and all get that of the last one. Raft sees no false
 * match from this. If a follower has an entry of that term at one of these indexes, it has it from
 * the leader that wrote the last one, so its log is the same up to there.
 */
async function standInFor({ start, side, next, sizeBytes }: LostPack): Promise<ColdPack> {
  const { offsets, times } = new Indexes(start.term);
  offsets.add({
    index: start.index,
    baseOffset: start.offset,
    position: 0,
    term: next.previousTerm,
  });
  const parts = new PartsIndex();
  parts.aborted.noteDamage([{ fromIndex: start.index, toIndex: next.firstIndex - 1, position: 0 }]);
  const pieces: Uint8Array[] = [];
  await parts.write({ write: (piece) => Promise.resolve(void pieces.push(piece)) }, sizeBytes);
  return {
    side: side ?? markerAt(start, next, start.index - 1, next.state),
    sizeBytes,
    index: offsets.encode(sizeBytes),
    time: times.encode(sizeBytes),
    parts: concatBytes(pieces),
  };
}
