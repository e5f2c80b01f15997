import { closeOnError, durably, isDiskFull } from "../disk/disk-errors.ts";
import type { DiskFile } from "../disk/disk.ts";
import type { SideToWrite } from "../format/side-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { segmentPath, unlinkIfThere, writeSide } from "./segment-files.ts";
import { emptySegment, newSalt, type Segment } from "./segment.ts";

/**
 * Creates a segment: writes and fsyncs its `.side` file, creates the empty `.log` file, and fsyncs the directory.
 * Without that last fsync, a power failure could lose the file along with acknowledged entries. If the disk is full,
 * the new files are deleted again.
 */
export async function createSegment(
  options: ResolvedLogOptions,
  side: Omit<SideToWrite, "salt">,
): Promise<{ readonly segment: Segment; readonly file: DiskFile }> {
  const { disk, directory } = options;
  const head = { ...side, salt: newSalt(options.random) };
  const sidePath = segmentPath(directory, side.firstIndex, "side");
  const logPath = segmentPath(directory, side.firstIndex, "log");
  try {
    await writeSide(disk, sidePath, head);
    const file = await disk.open(logPath, "replace");
    await closeOnError(file, () => durably(disk.syncDirectory(directory)));
    return { segment: emptySegment(options, head), file };
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    await unlinkIfThere(disk, logPath);
    await unlinkIfThere(disk, sidePath);
    await unlinkIfThere(disk, `${sidePath}.tmp`);
    // Make the deletions durable. Appends may continue in the previous segment, and if these files reappeared after a
    // power failure, recovery would take their first index as the end of that segment.
    await durably(disk.syncDirectory(directory));
    throw error;
  }
}
