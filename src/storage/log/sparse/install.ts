/**
 * Replaces existing segments with a sparse segment, in a crash-safe sequence of steps:
 *
 * 1. The new `.log` file is written under a temporary name, fsynced and verified (`replace/proof.ts`).
 * 2. The next segment's `.side` file and, if necessary, `cold.list` are *staged*: written under temporary names.
 * 3. The new file is renamed to `<first index>-<end index>.<kind>`. This commits the replacement.
 * 4. The replaced segments are deleted, and the staged files are renamed into place.
 * 5. The new file is renamed to `<first index>.log`.
 *
 * The directory is fsynced after each of steps 2 to 5. After a crash before step 3, recovery deletes the temporary and
 * staged files, and the log is unchanged. After a later crash, recovery finds the file name from step 3 and repeats
 * steps 4 and 5. Those two steps create no data, so they succeed even on a full disk.
 */
import { join } from "node:path";
import { durably } from "../disk/disk-errors.ts";
import { decodeSideHead, encodeSide, followingSparse } from "../format/side-file.ts";
import type { SideHead } from "../format/side-file.ts";
import { type StateFile, syncedMarkAt } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { ProvenFile } from "../replace/replacement.ts";
import {
  COLD_FILES,
  INDEX_FILES,
  readWhole,
  segmentFileIndex,
  segmentPath,
  unlinkIfThere,
  writeWhole,
} from "../segment/segment-files.ts";
import type { SegmentExtension } from "../segment/segment-files.ts";
import { headOnly, type Segment } from "../segment/segment.ts";

/**
 * Describes a sparse segment to install, which covers the entries from `firstIndex` up to but not including `endIndex`.
 * The kind `merge` replaces the segments in that range. The kind `piece` (a sparse snapshot) replaces all segments from
 * `firstIndex` on, and starts an empty segment at `endIndex`.
 */
export interface Installation {
  readonly kind: "merge" | "piece";
  readonly firstIndex: number;
  readonly endIndex: number;
}

/** The content of files by their paths. */
export type StagedFiles = ReadonlyMap<string, Uint8Array>;

type Where = Pick<ResolvedLogOptions, "disk" | "directory" | "files">;

const COMMITTED_FILE = /^(\d{20})-(\d{20})\.(merge|piece)$/;

function nameOf({ kind, firstIndex, endIndex }: Installation): string {
  return `${String(firstIndex).padStart(20, "0")}-${String(endIndex).padStart(20, "0")}.${kind}`;
}

/**
 * The file name suffix for staged files. It includes the index range, so that a file left over from one installation is
 * not picked up by another. It ends in `.tmp`, so recovery deletes such leftovers.
 */
function stagedSuffix({ firstIndex, endIndex }: Installation): string {
  return `.${firstIndex}-${endIndex}.tmp`;
}

/**
 * Searches the file names for an installation that was committed (step 3 above) but not finished before a crash. There
 * is at most one.
 */
export function interruptedIn(names: readonly string[]): Installation | undefined {
  const [, first, end, kind] = names.map((name) => COMMITTED_FILE.exec(name)).find(Boolean) ?? [];
  if (kind !== "merge" && kind !== "piece") return undefined;
  return { kind, firstIndex: Number(first), endIndex: Number(end) };
}

/**
 * Stages the small files and commits the replacement (steps 2 and 3 at the top of this file). After any error other
 * than `STORAGE_FAILED`, the log is unchanged.
 */
export async function commitInstallation(
  { disk, directory }: Where,
  installation: Installation,
  file: ProvenFile,
  staged: StagedFiles,
): Promise<void> {
  const suffix = stagedSuffix(installation);
  try {
    for (const [path, bytes] of staged) {
      const small = await disk.open(path + suffix, "replace");
      try {
        await small.write(bytes, 0);
        await small.sync();
      } finally {
        await small.close();
      }
    }
    await durably(disk.syncDirectory(directory));
  } catch (error) {
    for (const path of staged.keys()) await unlinkIfThere(disk, path + suffix);
    throw error;
  }
  // Any error from here on must stop the log, because it is then unknown whether the rename has reached the disk.
  await durably(file.renameTo(join(directory, nameOf(installation))));
  await durably(disk.syncDirectory(directory));
}

/**
 * Deletes the replaced segments and renames the new files into place (steps 4 and 5 above). It is safe to repeat after
 * a crash. `state` is undefined if the `raft.state` file is lost. Throws `STORAGE_FAILED` on a disk error.
 */
export function finishInstallation(
  where: Where,
  installation: Installation,
  state: Pick<StateFile, "lowerMark"> | undefined,
): Promise<void> {
  const { disk, directory, files } = where;
  const { kind, firstIndex, endIndex } = installation;
  const pathOf = (index: number, extension: SegmentExtension): string =>
    segmentPath(directory, index, extension);
  const finish = async (): Promise<void> => {
    const names = await disk.list(directory);
    const suffix = stagedSuffix(installation);
    const staged = names.filter((name) => name.endsWith(suffix));
    const isReplaced = (index: number): boolean =>
      index > firstIndex && (kind === "piece" || index < endIndex);
    // If a sparse snapshot has no staged file left, an earlier attempt has already deleted the replaced segments and
    // installed the new `.side` file. Do not repeat the deletion, which would remove that file too.
    if (kind === "merge" || staged.length > 0) {
      if (kind === "piece") await markEnd(where, pathOf(endIndex, "side") + suffix, state);
      for (const name of names) {
        const isSegment = isReplaced(segmentFileIndex(name) ?? 0);
        if (isSegment) await remove(where, join(directory, name));
      }
    }
    for (const extension of [...INDEX_FILES, ...COLD_FILES]) {
      await remove(where, pathOf(firstIndex, extension));
    }
    if (kind === "piece") await disk.syncDirectory(directory);
    for (const name of staged) {
      const path = join(directory, name.slice(0, -suffix.length));
      await disk.rename(path + suffix, path);
      await files.forget(path);
    }
    if (kind === "piece") await (await disk.open(pathOf(endIndex, "log"), "replace")).close();
    await disk.syncDirectory(directory);
    const logPath = pathOf(firstIndex, "log");
    await files.removing(logPath, async () => {
      await disk.rename(join(directory, nameOf(installation)), logPath);
      await files.forget(logPath);
      await disk.syncDirectory(directory);
    });
  };
  return durably(finish());
}

/**
 * Records that the segment before `next` is sparse, by setting `followsSparse` in `next`'s `.side` file and in
 * `cold.list`. Returns false if that `.side` file is damaged.
 *
 * Use this when a repair or a fetch back adds skip entries to a segment without changing its boundaries. Call it inside
 * `editor.apply`, before replacing the segment's file. A crash in between is harmless, because the flag only prevents
 * the segment from being replayed.
 */
export async function markAsFollowingSparse(
  { disk, directory, files }: Where,
  next: Segment,
  list: { listWithout(merged: readonly Segment[], next: SideHead): StagedFiles },
): Promise<boolean> {
  if (next.head.followsSparse === true) return true;
  const side = await next.readSide();
  if (side === undefined) return false;
  const marked = followingSparse(side);
  const head = headOnly(marked);
  const listed = next.isCold ? list.listWithout([], head) : [];
  for (const [path, bytes] of [[next.path("side"), encodeSide(marked)] as const, ...listed]) {
    await writeWhole(disk, path, bytes);
    await files.forget(path);
  }
  await durably(disk.syncDirectory(directory));
  next.relink(head);
  return true;
}

/**
 * Moves the synced mark (the durable log position in `raft.state`) to the end of the sparse snapshot. The old mark may
 * point into a segment that the snapshot replaces, and recovery would report that segment as missing.
 */
async function markEnd(
  { disk }: Where,
  sidePath: string,
  state: Pick<StateFile, "lowerMark"> | undefined,
): Promise<void> {
  const bytes = await readWhole(disk, sidePath);
  const head = bytes && decodeSideHead(bytes);
  // If the header of the `.side` file is unreadable, recovery rejects the log regardless of the synced mark.
  if (head === undefined) return;
  const { firstIndex: index, previousTerm: term, nextOffset: offset } = head;
  await state?.lowerMark(syncedMarkAt({ index, term, offset }, index, 0));
}

async function remove({ disk, files }: Where, path: string): Promise<void> {
  const unlink = async (): Promise<void> => {
    await unlinkIfThere(disk, path);
    await files.forget(path);
  };
  await (path.endsWith(".log") ? files.removing(path, unlink) : unlink());
}
