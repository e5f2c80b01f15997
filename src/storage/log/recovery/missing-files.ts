/**
 * Lets a log open without some of its `.log` files. Unless a file is known to have been empty, that needs
 * `toleratesMissingFiles`, and its entries count as damaged.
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
 * Creates an empty `.log` file for a sealed segment that has only lost that file, and for such segments before it.
 * Returns false if the segment's `.side` file is lost too, or if it may be cold.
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
 * Handles an active segment whose file is missing. Returns whether it has created or changed that file.
 *
 * After a crash, the synced mark can be a second behind, so nothing shows how many entries the file had. A replica with
 * peers then starts as damaged. A sole voter does not start, because it would reuse offsets without any report.
 *
 * After a clean stop, the closing `.side` file has the exact state, including deletions and erasures. A sole voter
 * preserves that state by padding the missing or truncated `.log` file with zeros.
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
 * Moves the mark back to the previous segment if the active one was empty, and is missing or has no readable head. Up
 * to 0.5.0, recovery could delete such a segment after an erasure.
 */
export async function forgetEmptyActive(
  options: ResolvedLogOptions,
  state: StateFile,
  found: readonly FoundSegment[],
): Promise<void> {
  const { mark } = state;
  if (mark === undefined || mark.segment !== mark.index + 1) return;
  const active = found.findLast(({ firstIndex }) => firstIndex >= mark.segment);
  // After a crash the mark can be stale, so only the mark of a clean shutdown proves that a missing file was empty.
  const isLost =
    active === undefined
      ? mark.clean
      : active.firstIndex === mark.segment && active.fileBytes === 0 && active.head === undefined;
  const previous = found.findLast(({ firstIndex }) => firstIndex < mark.segment);
  if (!isLost || previous?.head === undefined || previous.cold !== undefined) return;
  const { firstIndex, head, fileBytes } = previous;
  const last = new Segment(options, head, fileBytes, cursorOfMarker(head));
  // The state after a sparse segment cannot be computed, and was lost with the empty segment.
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
