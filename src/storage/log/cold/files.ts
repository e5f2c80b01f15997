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

type Place = Pick<ResolvedLogOptions, "disk" | "directory">;

/** Makes the names of earlier files durable, and then the list. A log without cold segments has no list. */
export async function writeColdList({ disk, directory }: Place, list: ColdList): Promise<void> {
  const path = join(directory, COLD_FILE);
  await durably(disk.syncDirectory(directory));
  if (list.rows.length === 0) await unlinkIfThere(disk, path);
  else await writeWhole(disk, path, encodeColdList(list));
  await durably(disk.syncDirectory(directory));
}

async function readColdList({ disk, directory }: Place): Promise<ColdList> {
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
 * The listed segments that are cold. A `.log` file overrules the list. Rows after the last `.log` file are
 * from an interrupted join, and those before the first `.side` file are of segments that retention has deleted.
 */
export async function findCold(place: Place, files: FoundFiles): Promise<FoundSegment[]> {
  const local = new Set(files.firstIndexes);
  const [firstLocal = 0] = files.firstIndexes;
  const lastLocal = files.firstIndexes.at(-1) ?? 0;
  const found: FoundSegment[] = [];
  for (const cold of (await readColdList(place)).rows) {
    let { head } = cold;
    const { firstIndex } = head;
    if (local.has(firstIndex) || firstIndex > lastLocal) continue;
    if (found.length === 0 && firstIndex < firstLocal) {
      if (!files.names.includes(segmentPath("", firstIndex, "side"))) continue;
      // `forgetFront` changes the head of the first segment.
      const path = segmentPath(place.directory, firstIndex, "side");
      head = (await readHead(place.disk, path).catch(unlessUnreadable)) ?? head;
    }
    found.push({ firstIndex, head, guessed: false, fileBytes: cold.sizeBytes, cold });
  }
  return found;
}

/** Deletes the cold segments of a log that a marker replaces. Returns false if they belong before that marker. */
export async function removeCold(place: Place, installIndex: number): Promise<boolean> {
  const list = await readColdList(place);
  if (list.installIndex === installIndex) return false;
  for (const { head } of list.rows) {
    await removeSegmentFiles(place.disk, place.directory, head.firstIndex);
    for (const extension of COLD_FILES)
      await unlinkIfThere(place.disk, segmentPath(place.directory, head.firstIndex, extension));
  }
  await writeColdList(place, { installIndex: 0, rows: [] });
  return true;
}

/**
 * Checks and fsyncs the index files of a segment, which are only caches until its eviction. Undefined if
 * they must be rebuilt. `featureLevel` is that of its last entry.
 */
export async function secureIndexes(
  { disk }: Place,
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
  /** That of the empty log, because the first pack can replace its `.side` file. */
  readonly salt: Uint8Array;
}

/** Writes a cold segment for each pack. They count only once the marker `installIndex` is installed. */
export async function stageCold(place: Place, packs: ColdPacks, stage: Stage): Promise<ColdRow[]> {
  try {
    return await writeCold(place, packs, stage);
  } catch (cause) {
    if (!isDiskFull(cause))
      throw isDiskError(cause) ? directoryError(place.directory, cause) : cause;
    const message = `the disk of ${place.directory} has no room for the indexes of the archive's packs: use a larger disk`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message, { cause });
  }
}

async function writeCold(
  place: Place,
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
      const path = segmentPath(place.directory, side.firstIndex, extension);
      await writeWhole(place.disk, path, files[extension]);
      indexBytes += files[extension].length;
    }
    const termRuns = indexes.offsets.termRuns();
    // `Tiering` finds out later whether it needs a `.kept` file.
    const sizes = isLost ? { indexBytes: 0, keptBytes: 0 } : { indexBytes, keptBytes: 1 };
    rows.push({ head: headOnly(head), sizeBytes, ...sizes, termRuns });
  }
  await writeColdList(place, { installIndex, rows });
  return rows;
}

/**
 * Indexes without batches, which say that any entry may have aborted a transaction. All entries get the term
 * of the last one: a follower that matches it has its entry from the same leader, so Raft sees no false match.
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
