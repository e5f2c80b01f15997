/** Reads and writes `cold.list`, which names the cold segments. `format/cold-list.ts` defines its encoding. */
import { join } from "node:path";
import { equalBytes, LAST_COPY_ADVICE, SORTED_LEVEL, TOPICS_LEVEL } from "#base";
import type { Observer, ProglogError } from "#base";
import { durably, ignoreMissing, isDiskFull, unlessUnreadable } from "../disk/disk-errors.ts";
import { decodeColdList, encodeColdList } from "../format/cold-list.ts";
import type { ColdList, ColdRow } from "../format/cold-list.ts";
import { decodeSideHead, type SideHead } from "../format/side-file.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { indexedBytesOf } from "../segment/indexes.ts";
import {
  COLD_FILE,
  COLD_FILES,
  damagedFile,
  readHead,
  readReplaceable,
  removeSegmentFiles,
  segmentFileIndex,
  segmentPath,
  unlinkIfThere,
  writeWhole,
} from "../segment/segment-files.ts";
import type {
  ChainLink,
  FoundFiles,
  FoundSegment,
  SegmentExtension,
} from "../segment/segment-files.ts";
import { readStoredIndexes } from "../segment/stored-indexes.ts";

export type LogDirectory = Pick<ResolvedLogOptions, "disk" | "directory">;

/**
 * Replaces `cold.list` atomically, or deletes it if there are no cold segments.
 *
 * The directory is also fsynced before the change, so that the list cannot become durable before the files that it
 * relies on. A segment added to the list needs its index files. A segment removed from the list because it is local
 * again needs its `.log` file, which was just renamed into place.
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

/** The file holds two copies of the list. Returns the first intact copy, or undefined if there is none. */
async function readColdList({ disk, directory }: LogDirectory): Promise<ColdList | undefined> {
  const file = await disk.open(join(directory, COLD_FILE), "read").catch(ignoreMissing);
  if (file === undefined) return undefined;
  try {
    const half = new Uint8Array(Math.min((await file.size()) >>> 1, limits.sideFileBytesMax));
    for (const position of [0, half.length]) {
      await unlessUnreadable(() => file.read(half, position));
      const list = decodeColdList(half);
      if (list !== undefined) return list;
    }
    return undefined;
  } finally {
    await file.close();
  }
}

/** Whether `cold.list` exists, and both copies of the list in that file are intact. */
export async function isListIntact({ disk, directory }: LogDirectory): Promise<boolean> {
  const bytes = await readReplaceable(disk, join(directory, COLD_FILE));
  if (bytes === undefined) return false;
  const half = bytes.subarray(0, bytes.length >>> 1);
  return equalBytes(half, bytes.subarray(half.length)) && decodeColdList(half) !== undefined;
}

function damagedList(directory: string): ProglogError {
  return damagedFile(
    join(directory, COLD_FILE),
    `is damaged: replace this server, or restore it from the archive. ${LAST_COPY_ADVICE}`,
  );
}

/**
 * Rebuilds a lost `cold.list` from the `.side` and index files of the segments that have no `.log` file.
 *
 * A missing `.log` file does not prove an eviction, because the file may have been lost. A `.kept` or `.newest` file
 * does prove it, and so also proves that all entries up to that segment are committed. The list therefore ends at the
 * newest segment with such a file. Later segments must not be treated as committed.
 */
async function rebuildRows(where: LogDirectory, files: FoundFiles): Promise<ColdRow[]> {
  const local = new Set(files.firstIndexes);
  const having = (extensions: readonly SegmentExtension[]): number[] =>
    files.names
      .filter((name) => extensions.some((extension) => name.endsWith(`.${extension}`)))
      .flatMap((name) => segmentFileIndex(name) ?? [])
      .filter((firstIndex) => !local.has(firstIndex))
      .sort((a, b) => a - b);
  const lastCold = having(COLD_FILES).at(-1) ?? 0;
  const rows: ColdRow[] = [];
  // An interrupted deletion can leave some of a segment's files behind, so incomplete segments get no row. If the log
  // needs such a segment, startup fails.
  for (const firstIndex of having(["side"]).filter((each) => each <= lastCold)) {
    const row = await rebuildRow(where, firstIndex);
    if (row !== undefined) rows.push(row);
  }
  return rows;
}

async function rebuildRow(
  { disk, directory }: LogDirectory,
  firstIndex: number,
): Promise<ColdRow | undefined> {
  const path = (extension: SegmentExtension): string =>
    segmentPath(directory, firstIndex, extension);
  const side = await readReplaceable(disk, path("side"));
  const index = await readReplaceable(disk, path("index"));
  const head = side && decodeSideHead(side);
  if (side === undefined || index === undefined || head?.firstIndex !== firstIndex) {
    return undefined;
  }
  const sizeBytes = indexedBytesOf(index);
  const hasParts = head.featureLevel >= TOPICS_LEVEL;
  const stored = await readStoredIndexes(disk, { path }, { head, sizeBytes, hasParts });
  if ("damagedFile" in stored) return undefined;
  // It is not known here whether the segment needs a `.kept` file (its local copy of internal topics' batches). Setting
  // `keptBytes` to 1 makes `Tiering` look for that file, and rebuild it if necessary.
  const sizes = stored.lacksEntries
    ? { indexBytes: 0, keptBytes: 0 }
    : { indexBytes: stored.bytes + side.length, keptBytes: 1 };
  return { head, sizeBytes, ...sizes, termRuns: stored.termRuns };
}

/**
 * Finds the cold segments at startup. If `cold.list` is lost, it is rebuilt in memory.
 *
 * The list has one row per cold segment. It is written before an eviction deletes the `.log` file, but after any other
 * change to the files. It can therefore contain three kinds of stale rows, which are ignored:
 *
 * - The segment has a `.log` file. A crash interrupted its eviction, or its download back to the local disk.
 * - The segment is after the last `.log` file. A log never ends with a cold segment, so a crash interrupted this
 *   server's join (`join-segments.ts`).
 * - The segment is before the first `.side` file. Retention deleted it without updating the list.
 */
export async function findCold(where: LogDirectory, files: FoundFiles): Promise<FoundSegment[]> {
  const local = new Set(files.firstIndexes);
  const [firstLocal = 0] = files.firstIndexes;
  const lastLocal = files.firstIndexes.at(-1) ?? 0;
  const hasList = files.names.includes(COLD_FILE);
  const list = hasList ? await readColdList(where) : undefined;
  const rows = list?.rows ?? (await rebuildRows(where, files));
  if (hasList && list === undefined && rows.length === 0) throw damagedList(where.directory);
  const names = new Set(files.names);
  const isUnlisted = list === undefined;
  const found: FoundSegment[] = [];
  for (let cold of rows) {
    let { head } = cold;
    const { firstIndex } = head;
    const readSideHead = (): Promise<SideHead | undefined> =>
      unlessUnreadable(() =>
        readHead(where.disk, segmentPath(where.directory, firstIndex, "side")),
      );
    if (local.has(firstIndex) || firstIndex > lastLocal) continue;
    if (found.length === 0 && firstIndex < firstLocal) {
      if (!names.has(segmentPath("", firstIndex, "side"))) continue;
      // Prefer the first segment's `.side` header to the copy in `cold.list`, which can be stale. When a truncation
      // clears this segment's link to its deleted predecessor, it updates only the `.side` file.
      head = (await readSideHead()) ?? head;
    } else if (!describesPrevious(head, found.at(-1))) {
      // Version 0.5.0 could store a stale segment header in `cold.list`, from before the previous segment was merged.
      // The `.side` file has the current header.
      const current = await readSideHead();
      if (current?.followsSparse === true && current.firstIndex === firstIndex) {
        head = current;
        cold = { ...cold, head };
      }
    }
    found.push({ firstIndex, head, guessed: false, fileBytes: cold.sizeBytes, cold, isUnlisted });
  }
  return found;
}

/**
 * Whether a segment header from `cold.list` links correctly to the previous cold segment. If so, recovery uses the
 * header as it is, which avoids reading every segment's `.side` file.
 */
function describesPrevious(head: SideHead, previous: FoundSegment | undefined): boolean {
  if (head.previousFirstIndex !== previous?.firstIndex) return false;
  // A sort changes the file's size too. Only version 0.5.0 stored stale headers, and it knew no such feature level.
  if (head.followsSparse === true || head.featureLevel >= SORTED_LEVEL) return true;
  return head.previousBytes === previous.fileBytes;
}

/**
 * Returns the cold segments before `first` that still have entries at or after `logStartIndex`. `findCold` omits the
 * oldest segments if their `.side` files are missing, assuming that retention deleted them. This function checks that
 * assumption later, because the log start is known only after recovery has read the active segment.
 */
export async function findLeadingCold(
  where: LogDirectory,
  first: SideHead,
  logStartIndex: number,
): Promise<ChainLink[]> {
  const leading: ChainLink[] = [];
  let next = first;
  for (const cold of [...((await readColdList(where))?.rows ?? [])].reverse()) {
    const { head, sizeBytes: fileBytes } = cold;
    const { firstIndex } = head;
    if (next.firstIndex <= logStartIndex || firstIndex !== next.previousFirstIndex) continue;
    leading.unshift({ firstIndex, head, guessed: false, fileBytes, cold });
    next = head;
  }
  return leading;
}

/**
 * Writes `cold.list` to disk if `findCold` had to rebuild it in memory. Call this only after recovery has validated the
 * segments in the rebuilt list.
 */
export async function storeRebuiltList(
  options: LogDirectory & Pick<ResolvedLogOptions, "observer">,
  chain: readonly ChainLink[],
): Promise<void> {
  if (!chain.some(({ isUnlisted }) => isUnlisted === true)) return;
  reportDamage(options.observer, join(options.directory, COLD_FILE));
  const rows = chain.flatMap(({ cold }) => cold ?? []);
  await writeColdList(options, { installIndex: 0, rows }).catch((error: unknown) => {
    // Tolerate a full disk, because only a running server can free space. `Tiering` writes the list later.
    if (!isDiskFull(error)) throw error;
  });
}

/** Reports damage to `cold.list` or to a cold segment's indexes. These files were fsynced, so the disk is at fault. */
export function reportDamage(observer: Observer, file: string): void {
  observer.count("log_scrub_damaged_ranges_total");
  observer.log("error", "log.cold-file-damaged", { file });
}

/**
 * Deletes the cold segments when the whole log is replaced by a prefix marker (a state snapshot). `cold.list` is
 * deleted last, so that recovery can repeat an interrupted call.
 *
 * Returns false and deletes nothing if `stageCold` wrote the list for this same `installIndex`. Those segments belong
 * to the new log: they hold the entries before the snapshot.
 */
export async function removeCold(where: LogDirectory, installIndex: number): Promise<boolean> {
  const list = await readColdList(where);
  if (list === undefined) throw damagedList(where.directory);
  if (list.installIndex === installIndex) return false;
  for (const { head } of list.rows) {
    await removeSegmentFiles(where.disk, where.directory, head.firstIndex);
    for (const extension of COLD_FILES) {
      await unlinkIfThere(where.disk, segmentPath(where.directory, head.firstIndex, extension));
    }
  }
  await writeColdList(where, { installIndex: 0, rows: [] });
  return true;
}

/** Returns the fields with which a `.side` header identifies the previous segment. `row` describes that segment. */
export function linkTo(row?: ColdRow): { previousFirstIndex: number; previousBytes: number } {
  return { previousFirstIndex: row?.head.firstIndex ?? 0, previousBytes: row?.sizeBytes ?? 0 };
}
