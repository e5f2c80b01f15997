/**
 * Handles missing `.log` files when a log is opened. A missing file is harmless if it is known to have been empty. Any
 * other missing file is accepted only if `toleratesMissingFiles` is set, and its entries are then treated as damaged.
 */
import { isListIntact } from "../cold/list-file.ts";
import { durably } from "../disk/disk-errors.ts";
import { cursorOfMarker } from "../format/side-file.ts";
import { isSkip } from "../format/skip-entry.ts";
import { type StateFile, syncedMarkAt } from "../format/state-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { isShared } from "../segment/damage.ts";
import { COLD_FILES, readHead, segmentPath } from "../segment/segment-files.ts";
import type { FoundFiles, FoundSegment, SegmentExtension } from "../segment/segment-files.ts";
import { Segment } from "../segment/segment.ts";
import { isPlaceholder } from "../topics/log-state.ts";

/**
 * Creates an empty file in place of a sealed segment's missing `.log` file, and does the same for directly preceding
 * segments that are missing theirs. Returns false if the segment's `.side` file is lost too, or if the segment may be
 * cold, in which case it should have no `.log` file.
 */
export async function replaceSealedFiles(
  options: ResolvedLogOptions,
  firstIndex: number,
): Promise<boolean> {
  const { disk, directory, toleratesMissingFiles, hasColdSegments } = options;
  if (!toleratesMissingFiles || (hasColdSegments && !(await isListIntact(options)))) return false;
  const names = new Set(await disk.list(directory));
  let index = firstIndex;
  const has = (extension: SegmentExtension): boolean =>
    names.has(segmentPath("", index, extension));
  while (!has("log") && !COLD_FILES.some(has)) {
    const head = await readHead(disk, segmentPath(directory, index, "side"));
    if (head?.firstIndex !== index || head.previousFirstIndex >= index) break;
    await (await disk.open(segmentPath(directory, index, "log"), "replace")).close();
    index = head.previousFirstIndex;
  }
  return index !== firstIndex;
}

/**
 * Recreates the active segment's `.log` file if it is missing. Returns whether the file was created or changed.
 *
 * After a crash, the synced mark can be a second out of date, so the number of lost entries is unknown. A replica with
 * peers gets an empty file, and is marked as damaged. A sole voter fails to start, because it would otherwise silently
 * reuse offsets.
 *
 * A clean shutdown saves the exact state, including deletions and erasures, in a final `.side` file. Recovery uses that
 * state only if the `.log` file has the expected size, so a sole voter pads a missing or truncated file with zeros.
 */
export async function replaceActiveFile(
  options: ResolvedLogOptions,
  state: StateFile,
  { firstIndexes }: FoundFiles,
): Promise<boolean> {
  const { disk, directory, toleratesMissingFiles } = options;
  const { mark, hard } = state;
  const lastFirstIndex = firstIndexes.at(-1) ?? 0;
  if (!toleratesMissingFiles || mark === undefined || mark.segment < lastFirstIndex) return false;
  const isMissing = mark.segment > lastFirstIndex;
  const hasPeers = isShared(hard.configuration, options);
  if (hasPeers ? !isMissing : !mark.clean) return false;
  if (
    isMissing &&
    (await readHead(disk, segmentPath(directory, mark.segment, "side"))) === undefined
  ) {
    return false;
  }
  if (hasPeers) await durably(state.saveHard({ ...hard, damaged: true }));
  const path = segmentPath(directory, mark.segment, "log");
  const file = await disk.open(path, isMissing ? "replace" : "write");
  try {
    const isShort = !hasPeers && (await file.size()) < mark.segmentBytes;
    if (!isShort && !isMissing) return false;
    if (isShort) await file.truncate(mark.segmentBytes);
    await durably(file.sync());
  } finally {
    await file.close();
  }
  await durably(disk.syncDirectory(directory));
  return true;
}

/**
 * Recovers from the loss of an empty active segment, whose file is missing or whose `.side` header is unreadable. Makes
 * the previous segment active again, by moving the synced mark back to the end of that segment.
 *
 * One cause of such a loss is a bug in releases up to 0.5.0, whose recovery could delete an empty active segment after
 * an erasure.
 */
export async function forgetEmptyActive(
  options: ResolvedLogOptions,
  state: StateFile,
  found: readonly FoundSegment[],
): Promise<void> {
  const { mark } = state;
  if (mark === undefined || mark.segment !== mark.index + 1) return;
  const active = found.findLast(({ firstIndex }) => firstIndex >= mark.segment);
  // The synced mark says that the active segment was empty. If the file is missing, trust that only after a clean
  // shutdown. After a crash, entries may have been appended since the mark was written.
  const isLost =
    active === undefined
      ? mark.clean
      : active.firstIndex === mark.segment && active.fileBytes === 0 && active.head === undefined;
  const previous = found.findLast(({ firstIndex }) => firstIndex < mark.segment);
  if (!isLost || previous?.head === undefined || previous.cold !== undefined) return;
  const { firstIndex, head, fileBytes } = previous;
  const last = new Segment(options, head, fileBytes, cursorOfMarker(head));
  // Do not reactivate the previous segment if it is sparse. Recovery must replay the active segment to compute the
  // log's state, and a sparse segment cannot be replayed. The only stored copy of that state was the lost segment's
  // `.side` file.
  const side = await last.readSide();
  if (side === undefined || isPlaceholder(side)) return;
  let isSparse = false as boolean;
  const { cursor, damage } = await last.scan({
    durable: mark,
    onEntry: (entry) => (isSparse = isSkip(entry)),
  });
  if (isSparse || damage.length > 0 || cursor.index !== mark.segment) return;
  await durably(state.lowerMark(syncedMarkAt(cursor, firstIndex, fileBytes)));
}
