import { ignoreMissing, unlessUnreadable } from "../disk/disk-errors.ts";
import type { Disk } from "../disk/disk.ts";
import type { TermRun } from "../format/cursor.ts";
import type { SideHead } from "../format/side-file.ts";
import { OffsetIndex, TimeIndex } from "./indexes.ts";
import { PartsFile } from "./parts-index.ts";
import { readReplaceable, type SegmentExtension } from "./segment-files.ts";

export interface IndexedFile {
  readonly head: Pick<SideHead, "previousTerm">;
  readonly sizeBytes: number;
  /** Logs without topics have no `.parts` files. */
  readonly hasParts: boolean;
}

export interface IntactIndexes {
  /** The total size of the segment's index files. */
  readonly bytes: number;
  readonly termRuns: TermRun[];
  /** Whether the indexes were built without some entries, which were damaged or lost. */
  readonly lacksEntries: boolean;
}

/** Verifies all checksums of a segment's index files. Returns the first file that is missing or damaged, if any. */
export async function readStoredIndexes(
  disk: Disk,
  files: { path(extension: SegmentExtension): string },
  { head, sizeBytes, hasParts }: IndexedFile,
): Promise<IntactIndexes | { readonly damagedFile: string }> {
  const index = await readReplaceable(disk, files.path("index"));
  const offsets = index && OffsetIndex.decode(index, head.previousTerm, sizeBytes);
  if (index === undefined || offsets === undefined) return { damagedFile: files.path("index") };
  const time = await readReplaceable(disk, files.path("time"));
  if (time === undefined || TimeIndex.decode(time, sizeBytes) === undefined) {
    return { damagedFile: files.path("time") };
  }
  const parts = hasParts
    ? await unlessUnreadable(() => readParts(disk, files.path("parts"), sizeBytes))
    : { bytes: 0, lacksEntries: false };
  if (parts === undefined) return { damagedFile: files.path("parts") };
  const bytes = index.length + time.length + parts.bytes;
  return { bytes, termRuns: offsets.termRuns(), lacksEntries: parts.lacksEntries };
}

async function readParts(
  disk: Disk,
  path: string,
  segmentBytes: number,
): Promise<Omit<IntactIndexes, "termRuns"> | undefined> {
  const file = await disk.open(path, "read").catch(ignoreMissing);
  if (file === undefined) return undefined;
  try {
    const parts = await PartsFile.open(file, segmentBytes);
    const aborted = (await parts?.allRows(file)) && (await parts?.aborted(file));
    return aborted && { bytes: await file.size(), lacksEntries: aborted.lastDamagedIndex > 0 };
  } finally {
    await file.close();
  }
}
