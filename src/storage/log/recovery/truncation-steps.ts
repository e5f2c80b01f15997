/** The file operations of `LogTruncation`, and their completion by recovery after a crash. */
import { join } from "node:path";
import { assert, NO_MEMBERS } from "#base";
import { WRITE_FLOW } from "#threads";
import { linkTo, removeCold } from "../cold/list-file.ts";
import {
  atomically,
  diskFull,
  durably,
  isDiskFull,
  unlessUnreadable,
} from "../disk/disk-errors.ts";
import type { Disk, DiskFile } from "../disk/disk.ts";
import type { ColdRow } from "../format/cold-list.ts";
import {
  cursorOfMarker,
  decodeSide,
  decodeSideHead,
  encodeSide,
  SIDE_HEAD_BYTES,
} from "../format/side-file.ts";
import type { PrefixMarker, Side } from "../format/side-file.ts";
import { type StateFile, type SyncedMark, syncedMarkAt } from "../format/state-file.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { Indexes } from "../segment/indexes.ts";
import { scanSegment } from "../segment/scan.ts";
import type { RunSwap } from "../segment/segment-editor.ts";
import {
  COLD_FILE,
  damagedFile,
  INSTALL_FILE,
  listFiles,
  readWhole,
  removeSegmentFiles,
  segmentPath,
  unlinkIfThere,
  writeWhole,
} from "../segment/segment-files.ts";
import { emptySegment, headOnly, newSalt, Segment } from "../segment/segment.ts";
import { loadSlice } from "../sorted/restored-frames.ts";
import { storedBytesOf } from "../sorted/sorted-file.ts";

/**
 * Completes a truncation that a crash interrupted, by deleting everything after the synced mark. That is safe because
 * nothing was appended after the truncation began. A normal recovery scan would not work: leftover fences state that
 * the truncated entries were durable, so the scan would report them as damage.
 */
export async function finishCut(
  { disk, directory, observer }: ResolvedLogOptions,
  state: StateFile,
  mark: SyncedMark,
): Promise<void> {
  const { firstIndexes } = await listFiles(disk, directory);
  const later = firstIndexes.filter((first) => first > mark.segment);
  for (const first of later.sort((a, b) => b - a)) {
    await removeSegmentFiles(disk, directory, first);
    await durably(disk.syncDirectory(directory));
  }
  if (firstIndexes.includes(mark.segment)) {
    await truncateFile(disk, segmentPath(directory, mark.segment, "log"), mark.segmentBytes);
  }
  await durably(state.lowerMark({ ...mark, cutting: false }));
  observer.log("info", "log.cut-finished", { index: mark.index });
}

export async function truncateFile(disk: Disk, path: string, sizeBytes: number): Promise<void> {
  const file = await disk.open(path, "write");
  try {
    if ((await file.size()) > sizeBytes) await file.truncate(sizeBytes);
    await durably(file.sync());
  } finally {
    await file.close();
  }
}

/**
 * Converts a sorted segment file back to log order, because a sorted chunk cannot be truncated. Throws `DATA_LOSS` if
 * the first `keptBytes` contain damaged entries, and `RESOURCE_EXHAUSTED` if the disk is full. In both cases the
 * segment is unchanged.
 */
export async function unsort(
  { disk, files }: ResolvedLogOptions,
  segment: Segment,
  { indexes, keptBytes }: { readonly indexes: Indexes; readonly keptBytes: number },
  swap: RunSwap,
): Promise<void> {
  const { sizeBytes, damage } = segment;
  const path = files.temporaryPath(segment.path("log"), ".plain");
  const copy = async (frames: DiskFile): Promise<void> => {
    const file = await disk.open(path, "replace");
    try {
      for (let position = 0; position < sizeBytes; position += limits.scanChunkBytes) {
        const to = Math.min(sizeBytes - position, limits.scanChunkBytes);
        await file.write(
          await loadSlice(storedBytesOf(frames), { position }, { from: 0, to }),
          position,
        );
      }
      await file.sync();
    } finally {
      await file.close();
    }
    // Verify the copy, because a read error, which may be transient, leaves zeros in it.
    if (!(await isIntact(disk, path, segment, keptBytes))) {
      throw damagedFile(segment.path("log"), "cannot be read");
    }
  };
  const rename = (name: string): Promise<void> => atomically(disk.rename(path, name));
  const steps = async (): Promise<void> => {
    await segment.replaceFile({ sizeBytes, indexes, sorted: undefined }, rename);
    segment.noteDamage(damage);
  };
  try {
    await segment.withFile(copy, WRITE_FLOW).catch((error: unknown) => {
      throw isDiskFull(error) ? diskFull("cut", error) : error;
    });
    await swap({ inputs: [segment], isAtomic: true, steps });
  } finally {
    await files.discard(path);
  }
}

/** Whether a copy of a segment's file begins with `sizeBytes` of intact entries. */
async function isIntact(
  disk: Disk,
  path: string,
  { head, start }: Segment,
  sizeBytes: number,
): Promise<boolean> {
  const file = await disk.open(path, "read");
  const scan = { file, sizeBytes, salt: head.salt, position: 0, cursor: start };
  const { damage, endPosition } = await scanSegment(scan).finally(() => file.close());
  return endPosition === sizeBytes && damage.every(({ fence }) => fence !== undefined);
}

/**
 * Clears the first segment's link to its deleted predecessor, which is stored in its `.side` file. Call this before
 * truncating the log: the truncation may remove the entry that advanced the log start, and recovery would then report
 * the predecessor as missing. Returns false if the `.side` file is unreadable, and so may still contain the link.
 */
export async function forgetPredecessor(
  { disk, directory }: ResolvedLogOptions,
  first: Segment,
): Promise<boolean> {
  const path = first.path("side");
  const bytes = await unlessUnreadable(
    async () => (await readWhole(disk, path)) ?? Uint8Array.of(),
  );
  if (bytes === undefined) return false;
  const head = decodeSideHead(bytes);
  if (head === undefined || head.previousFirstIndex === 0) return true;
  const side = decodeSide(bytes);
  const body = side ?? { configuration: NO_MEMBERS, configurationIndex: 0, state: bytes };
  const alone = { ...body, ...head, ...linkTo(), followsSparse: false };
  // If the file's body was damaged, write only the header. Otherwise the dummy body above would pass as valid state.
  await writeBeforeCut(
    disk,
    directory,
    path,
    encodeSide(alone).subarray(0, side ? undefined : SIDE_HEAD_BYTES),
  );
  first.relink(headOnly(alone));
  return true;
}

/**
 * Durably writes a `.side` file in preparation for a truncation. If the disk is full, throws `RESOURCE_EXHAUSTED` and
 * leaves the log unchanged.
 */
export async function writeBeforeCut(
  disk: Disk,
  directory: string,
  path: string,
  bytes: Uint8Array,
): Promise<void> {
  try {
    await writeWhole(disk, path, bytes);
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    await unlinkIfThere(disk, `${path}.tmp`);
    throw diskFull("cut", error);
  }
  await durably(disk.syncDirectory(directory));
}

/**
 * Begins to replace the whole log with a Raft snapshot (`PrefixMarker`). This function writes the snapshot durably to a
 * separate file, and then records the installation in `raft.state`. Afterwards, `finishInstall` deletes the old
 * segments and renames the snapshot file into place. If the server crashes once `raft.state` is updated, recovery
 * completes the installation.
 *
 * Returns the log's new segments: a cold segment for each row of `cold` (see `stageCold`), followed by an empty active
 * segment.
 */
export async function commitMarker(
  options: ResolvedLogOptions,
  stateFile: StateFile,
  prefix: PrefixMarker,
  cold: readonly ColdRow[],
): Promise<Segment[]> {
  const { disk, directory } = options;
  const marker = { ...prefix, salt: newSalt(options.random), ...linkTo(cold.at(-1)) };
  await writeBeforeCut(disk, directory, join(directory, INSTALL_FILE), encodeSide(marker));
  const { firstIndex } = marker;
  // If the snapshot lists no voters, it was taken before the first configuration change. In that case, keep the current
  // configuration.
  const { configuration, configurationIndex } =
    marker.configuration.voters.length > 0 ? marker : stateFile.hard;
  const hard = { ...stateFile.hard, configuration, configurationIndex, installing: firstIndex };
  // A log that is initialized from the archive has not heard from a leader yet. Raise its current term, which must not
  // be lower than the term of its last entry.
  if (cold.length > 0 && hard.term < marker.previousTerm) {
    Object.assign(hard, { term: marker.previousTerm, vote: 0 });
  }
  await durably(stateFile.saveHard(hard));
  const before = cold.map((row, at) => {
    const end = cursorOfMarker(cold[at + 1]?.head ?? marker);
    return new Segment(options, row.head, row.sizeBytes, end, row);
  });
  return [...before, emptySegment(options, marker)];
}

/**
 * Completes the snapshot installation that `commitMarker` began. Deletes the old segments, and creates an empty segment
 * with the snapshot as its `.side` file. Idempotent, so recovery can repeat it after a crash.
 */
export async function finishInstall(
  options: ResolvedLogOptions,
  stateFile: StateFile,
): Promise<void> {
  const { disk, directory } = options;
  const first = stateFile.hard.installing;
  assert(first > 0, "a marker installation has begun");
  const marker = await readMarker(options, first);
  const start = { index: first, term: marker?.previousTerm ?? 0, offset: marker?.nextOffset ?? 0 };
  await durably(stateFile.saveMark(syncedMarkAt(start, first, 0)));
  const isPending = (await readWhole(disk, join(directory, INSTALL_FILE))) !== undefined;
  const { firstIndexes, names } = await listFiles(disk, directory);
  const keepsCold = names.includes(COLD_FILE) && !(await removeCold(options, first));
  for (const old of [...firstIndexes].reverse()) {
    // When installing cold segments, delete only the old `.log` file. The first cold segment can have the same base
    // name as the old empty segment, so the other files of that name may now belong to it.
    if (keepsCold) await unlinkIfThere(disk, segmentPath(directory, old, "log"));
    else if (old !== first || isPending) await removeSegmentFiles(disk, directory, old);
  }
  await durably(disk.syncDirectory(directory));
  const sidePath = segmentPath(directory, first, "side");
  if (isPending) await disk.rename(join(directory, INSTALL_FILE), sidePath);
  const log = await disk.open(segmentPath(directory, first, "log"), "replace");
  await log.close();
  await durably(disk.syncDirectory(directory));
  await durably(stateFile.saveHard({ ...stateFile.hard, installing: 0 }));
}

async function readMarker(options: ResolvedLogOptions, first: number): Promise<Side | undefined> {
  const { disk, directory } = options;
  const pending = await readWhole(disk, join(directory, INSTALL_FILE));
  const bytes = pending ?? (await readWhole(disk, segmentPath(directory, first, "side")));
  return bytes && decodeSide(bytes);
}
